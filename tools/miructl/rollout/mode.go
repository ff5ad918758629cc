package rollout

import (
	"context"
	"fmt"

	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

// Switch combines or separates the router and the store on the named machines, or on all machines if none is named.
//
// The plan changes for one machine at a time, just before that machine's restart. After an interruption, at most one
// restart is therefore pending. The next command that delivers bundles carries out that restart.
func (r *Rollout) Switch(ctx context.Context, mode bundle.Mode, args []string) (Outcome, error) {
	s, err := r.Dir.State()
	if err != nil {
		return Outcome{}, err
	}
	hosts, err := s.Plan.Select(args)
	if err != nil {
		return Outcome{}, err
	}
	if r.Machines == nil {
		result, err := r.Dir.Switch(mode, hosts...)
		return Outcome{Result: result}, err
	}
	// Refuse if a machine's move, replacement or removal is unfinished. The bundles for such a change must be
	// installed in a different order than Switch uses.
	if len(s.Unfinished) > 0 {
		return Outcome{}, fmt.Errorf("an earlier change is not finished: first repeat %v", s.Unfinished[0])
	}
	return r.Change(ctx, func() (result bundle.Result, err error) {
		for _, host := range hosts {
			if err := r.checkSwitch(s.Plan, host, mode); err != nil {
				return result, err
			}
		}
		for _, host := range hosts {
			if err := r.switchMachine(ctx, s, bundle.Machine{Host: host, Mode: mode}); err != nil {
				return result, err
			}
		}
		return result, nil
	})
}

// checkSwitch fails if a machine cannot get its bundle, or would refuse or ignore the mode.
func (r *Rollout) checkSwitch(p bundle.Plan, host string, mode bundle.Mode) error {
	switch d := r.described[host]; {
	case r.skipped[host] != nil:
		return fmt.Errorf("%w\nBring that machine back, or name only the others", r.skipped[host])
	case d.Cluster != p.ID:
		return fmt.Errorf("%s has had no bundle of this cluster: install it first, or leave out --ssh", host)
	case d.Mode.Configured == mode:
	case !d.Mode.Switches(mode):
		return fmt.Errorf("%s was made %s by hand, and bundles keep that edit: undo it, or first run the opposite command, which restarts nothing",
			host, d.Mode.Configured)
	case d.Mode.Obstacle != "":
		return fmt.Errorf("%s: %s", host, d.Mode.Obstacle)
	}
	return nil
}

// switchMachine combines or separates the router and the store of one machine, and waits until both serve again.
func (r *Rollout) switchMachine(ctx context.Context, s bundle.State, m bundle.Machine) error {
	c, err := r.cluster(s)
	if err != nil {
		return err
	}
	if state := r.described[m.Host].Mode; state.Switches(m.Mode) {
		err := r.await(ctx, looking(ctx, c, func(v View) error {
			// Only a switch to the mode Combined needs a running store. A switch to the mode Separate must work while
			// the store is down, because the embedded router may be the cause of that failure.
			if state.Configured == bundle.Separate && m.Mode == bundle.Combined && !v.hasStore(m) {
				return fmt.Errorf("the store of %s does not run, so it cannot take over the router", m.Host)
			}
			return grantStop(ctx, c, v, m)
		}))
		if err != nil {
			return err
		}
	}
	result, err := r.Dir.Switch(m.Mode, m.Host)
	if err != nil {
		return err
	}
	for _, b := range result.Bundles {
		if b.Host != m.Host {
			continue
		}
		if err := r.deliver(ctx, result.Plan, b); err != nil {
			return err
		}
	}
	return r.await(ctx, looking(ctx, c, func(v View) error {
		if !v.hasStore(m) {
			return fmt.Errorf("the store of %s does not run", m.Host)
		}
		if _, err := r.Probe(ctx, m.RouterAddr()); err != nil {
			return fmt.Errorf("the router of %s does not answer: %w", m.Host, err)
		}
		return nil
	}))
}
