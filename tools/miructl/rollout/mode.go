package rollout

import (
	"context"
	"fmt"

	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

// Switch moves a machine's router into or out of the store's process. It applies to the machines named in "args", or
// to all machines if none is named.
//
// If miructl can run commands on the machines, Switch reconfigures and restarts them one at a time. So an
// interruption leaves at most one machine half switched. The next command that installs the configuration finishes
// that machine.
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
	// Do not reconfigure the routers while a machine's move, replacement or removal is unfinished. That change must
	// reach the machines in a particular order, which the loop below does not follow.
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

// checkSwitch checks that a machine can change to the given mode. The check fails in these cases:
//   - The machine is unreachable, or is not set up for this cluster.
//   - A manual edit of the machine's configuration would override the change.
//   - The machine itself reports an obstacle.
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

// switchMachine moves one machine's router into or out of the store's process, as m.Mode says. It waits until the
// router and the store serve again.
func (r *Rollout) switchMachine(ctx context.Context, s bundle.State, m bundle.Machine) error {
	c, err := r.cluster(s)
	if err != nil {
		return err
	}
	if state := r.described[m.Host].Mode; state.Switches(m.Mode) {
		err := r.await(ctx, looking(ctx, c, func(v View) error {
			// Move the router into the store's process only once the store is running. Moving the router out is
			// allowed even while the store is down, because the router may be what brings their shared process down.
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
