package meta

import "context"

// modeKey holds the cluster's mode, as last reported by a router.
const modeKey = root + "mode"

// Mode is the cluster's mode as routers have reported it: read-write, read-only or standby. Of two modes, the one
// with the higher Epoch is newer.
type Mode struct {
	Name  string `json:"name"`
	Epoch uint64 `json:"epoch"`
}

// ReadMode reads the cluster's mode from etcd. The driver learns the mode from routers, so the result is zero until a
// router has reported it.
func (t *Term) ReadMode(ctx context.Context) (m Mode, err error) {
	err = t.readJSON(ctx, modeKey, &m)
	return m, err
}

// WriteMode stores the cluster's mode in etcd.
func (t *Term) WriteMode(ctx context.Context, m Mode) error { return t.writeJSON(ctx, modeKey, m) }
