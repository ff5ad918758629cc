package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

// inspect asks each machine of a plan to describe itself, including which revisions of the plan it has installed. A
// machine that is down or broken is skipped, so that it cannot prevent the repair of another machine.
func (r *Rollout) inspect(ctx context.Context, s bundle.State) error {
	if r.Machines == nil {
		return nil
	}
	if r.described == nil {
		r.described, r.skipped = map[string]bundle.Description{}, map[string]error{}
	}
	for _, host := range s.Hosts() {
		if _, known := r.described[host]; known || r.skipped[host] != nil {
			continue
		}
		switch d, err := r.Machines.Describe(ctx, host, false); {
		case errors.Is(err, errOlderRelease), ctx.Err() != nil:
			return cmp.Or(ctx.Err(), err)
		case err != nil:
			r.skipped[host] = err
			r.sayf("%v", err)
		case d.Cluster == s.Plan.ID && !s.Revisions.Includes(d.Revisions):
			return fmt.Errorf("%s: %w", host, bundle.ErrStale)
		default:
			r.described[host] = d
		}
	}
	if len(r.described) == 0 {
		return errors.New("no machine answers: install the package, and set the user and the key in ~/.ssh/config, or leave out --ssh")
	}
	return nil
}

// install installs the bundles one by one. It stops at the first failure, so that a bad change harms at most one
// machine.
func (r *Rollout) install(ctx context.Context, result bundle.Result) error {
	if err := r.inspect(ctx, result.State); err != nil || r.Machines == nil {
		return err
	}
	byTurn := func(a, b bundle.Written) int { return r.turnOf(result.State, a) - r.turnOf(result.State, b) }
	for _, b := range slices.SortedStableFunc(slices.Values(result.Bundles), byTurn) {
		if b.Retired && r.described[b.Host].Cluster != result.Plan.ID {
			r.sayf("%s is down or has had no bundle: make sure that its services never start again", b.Host)
			continue
		}
		if err := r.checkSpare(ctx, result.State, b.Host, b.Retired); err != nil {
			r.postpone(result.Plan, b, err)
		}
		if r.skipped[b.Host] != nil {
			continue
		}
		if err := r.deliver(ctx, result.Plan, b); err != nil {
			return err
		}
	}
	return nil
}

// deliver installs one bundle. It records the machine's new bundle.Mode, so that a later bundle of this run does not
// seem to change the mode again.
func (r *Rollout) deliver(ctx context.Context, p bundle.Plan, b bundle.Written) error {
	r.sayf("installing %s", b.File)
	if err := r.Machines.Install(ctx, b); err != nil {
		return err
	}
	m, _ := p.Machine(b.Host)
	d := r.described[b.Host]
	d.Mode.Delivered, d.Mode.Unfinished = m.Mode, false
	r.described[b.Host] = d
	return nil
}

// turnOf returns the rank of a bundle in the order of installation.
//
// A machine that is being removed comes first. The machines that get a new address or take over a placement driver
// follow directly, so that a driver is missing only briefly. The machines that run the backup come last, for two
// reasons: the backup needs the other machines, and a failure of the backup's location must not hold up the other
// installations.
func (r *Rollout) turnOf(s bundle.State, b bundle.Written) int {
	m, _ := s.Plan.Machine(b.Host)
	switch d := r.described[b.Host]; {
	case b.Retired:
		return 0
	case d.Cluster == s.Plan.ID && d.Host != b.Host, r.takesSeat(s.Plan, m):
		return 1
	case s.Backup.RunsOn(m):
		return 4
	case d.Cluster != s.Plan.ID:
		return 2
	}
	return 3
}

// takesSeat reports whether a machine has yet to start a placement driver that it takes over from a removed machine.
func (r *Rollout) takesSeat(p bundle.Plan, m bundle.Machine) bool {
	d := r.described[m.Host]
	return m.Driver != "" && d.Cluster == p.ID && !d.HasDriver
}

// checkSpare fails if the bundle of a host would stop a daemon that the cluster needs now. Every command needs this
// check, because an earlier command may have left a machine's move, removal or change of mode unfinished. The next
// bundle then carries out that change.
func (r *Rollout) checkSpare(ctx context.Context, s bundle.State, host string, retired bool) error {
	d := r.described[host]
	movesWhileServing := d.Cluster == s.Plan.ID && d.Host != host && d.HasHost
	stopsDriver := movesWhileServing || retired && d.HasDriver
	m, _ := s.Plan.Machine(host)
	switches := d.Cluster == s.Plan.ID && d.Host == host && !retired && d.Mode.Switches(m.Mode)
	if !stopsDriver && !switches {
		return nil
	}
	c, err := r.cluster(s)
	if err != nil {
		return err
	}
	old := bundle.Machine{Host: d.Host}
	return r.retry(ctx, checkTimeout, looking(ctx, c, func(v View) error {
		if stopsDriver {
			if err := checkSpareDriver(v, s.Plan, old); err != nil || retired {
				return err
			}
		}
		return grantStop(ctx, c, v, old)
	}))
}

// postpone leaves a machine without its bundle in this run. If that machine is being removed, the machine that would
// take over its placement driver gets no bundle either.
func (r *Rollout) postpone(p bundle.Plan, b bundle.Written, cause error) {
	r.skipped[b.Host] = fmt.Errorf("%s: %w", b.Host, cause)
	for _, m := range p.Machines {
		if b.Retired && r.takesSeat(p, m) {
			r.skipped[m.Host] = fmt.Errorf("%s: %w", m.Host, cause)
		}
	}
}

// missed returns an error that names the machines of the plan that have not got their bundles, or nil.
func (r *Rollout) missed(s bundle.State) (err error) {
	for _, m := range s.Plan.Machines {
		err = errors.Join(err, r.skipped[m.Host])
	}
	if err != nil {
		return fmt.Errorf("%w\nThe change has not reached all machines. Remove the cause, or replace or retire a lost machine, and repeat the command", err)
	}
	return nil
}
