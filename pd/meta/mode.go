package meta

import "context"

// modeKey holds the newest mode that a router has reported. Like backupsKey, it needs no feature level.
const modeKey = root + "mode"

// Mode is a stored pdpb.ObservedMode.
type Mode struct {
	Name  string `json:"name"`
	Epoch uint64 `json:"epoch"`
}

// ReadMode returns zero if no router has reported a mode.
func (t *Term) ReadMode(ctx context.Context) (m Mode, err error) {
	err = t.readJSON(ctx, modeKey, &m)
	return m, err
}

// WriteMode replaces the mode.
func (t *Term) WriteMode(ctx context.Context, m Mode) error { return t.writeJSON(ctx, modeKey, m) }
