package meta

import (
	"context"
	"slices"
)

// callTarget records what an administrator's call acts on, so that a retry of the call acts on the same target (R79).
type callTarget struct {
	Call   uint64 `json:"call"`
	Target uint64 `json:"target,omitempty"`
}

// ReadCallTarget returns what WriteCallTarget has stored for a call, in this term or an earlier term. The argument
// call is the call's ID. It is zero for a call without an ID, and nothing is stored for such a call.
func (t *Term) ReadCallTarget(ctx context.Context, call uint64) (target uint64, found bool, err error) {
	if call == 0 {
		return 0, false, nil
	}
	var all []callTarget
	if err := t.readJSON(ctx, callsKey, &all); err != nil {
		return 0, false, err
	}
	if i := slices.IndexFunc(all, func(c callTarget) bool { return c.Call == call }); i >= 0 {
		return all[i].Target, true, nil
	}
	return 0, false, nil
}

// WriteCallTarget stores what an administrator's call acts on. Only the newest maxCallTargets calls are kept. Only
// one goroutine may use this method.
func (t *Term) WriteCallTarget(ctx context.Context, call, target uint64) error {
	if call == 0 {
		return nil
	}
	var all []callTarget
	if err := t.readJSON(ctx, callsKey, &all); err != nil {
		return err
	}
	return t.writeJSON(ctx, callsKey, append([]callTarget{{call, target}}, all[:min(len(all), maxCallTargets-1)]...))
}
