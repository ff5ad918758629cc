package meta

import "context"

// modeKey holds the newest cluster mode, such as read-only or standby, that a router has reported. It needs no
// feature level, because older drivers never read this key.
const modeKey = root + "mode"

// Mode is a stored pdpb.ObservedMode.
type Mode struct {
	Name  string `json:"name"`
	Epoch uint64 `json:"epoch"`
}

// ReadMode returns the stored cluster mode, or the zero Mode if no router has reported a mode.
func (t *Term) ReadMode(ctx context.Context) (m Mode, err error) {
	err = t.readJSON(ctx, modeKey, &m)
	return m, err
}

// WriteMode replaces the mode.
func (t *Term) WriteMode(ctx context.Context, m Mode) error { return t.writeJSON(ctx, modeKey, m) }
