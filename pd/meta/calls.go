package meta

import (
	"context"
	"slices"
)

// For some admin calls, the driver chooses a target, such as the store to which a replica moves. callTarget records
// that choice under the call's ID. A retry of the call then reuses the target, instead of choosing a second one
// (R79).
type callTarget struct {
	Call   uint64 `json:"call"`
	Target uint64 `json:"target,omitempty"`
}

// ReadCallTarget looks up an admin call by its ID, to recognise a retry. It returns the target that the first attempt
// chose. A retry must reuse that target, or it would make a second change. For the ID zero, "found" is always false.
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

// WriteCallTarget saves the target that the driver has chosen for an admin call. Only the newest maxCallTargets calls
// are kept. Only one goroutine may use this method.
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
