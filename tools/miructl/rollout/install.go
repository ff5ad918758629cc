package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

// inspect asks each machine which revision of the cluster's configuration it has installed, and saves the answers in
// r.described. It fails if a machine's revision is unknown in s, which means that the administrator's copy of the
// configuration is outdated.
//
// A machine that is down or broken is skipped, so that it cannot block the repair of another machine.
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
		switch d, err := r.describeIdle(ctx, host); {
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

// describeIdle describes a machine once no installation runs there. An installation outlives an interrupted command.
// Before it ends, the machine still seems to need a restart. The grant for that restart would go unused, and keep all
// other stores from stopping until it expires.
func (r *Rollout) describeIdle(ctx context.Context, host string) (d bundle.Description, err error) {
	busy := r.retry(ctx, commandTimeout, func() error {
		if d, err = r.Machines.Describe(ctx, host, bundle.Query{}); d.Installing {
			return fmt.Errorf("an earlier installation still runs on %s", host)
		}
		return nil
	})
	return d, cmp.Or(busy, err)
}

// install installs each machine's bundle, one machine at a time. It stops at the first failure, so that a bad change
// harms at most one machine.
func (r *Rollout) install(ctx context.Context, result bundle.Result) error {
	if err := r.inspect(ctx, result.State); err != nil || r.Machines == nil {
		return err
	}
	byRank := func(a, b bundle.Written) int { return r.rankOf(result.State, a) - r.rankOf(result.State, b) }
	for _, b := range slices.SortedStableFunc(slices.Values(result.Bundles), byRank) {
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

// deliver installs a bundle on its machine.
//
// A bundle can change the machine's Mode. So the cached Mode in r.described is updated too. Otherwise later steps of
// this command would think that the change is still pending.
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

// rankOf decides the order in which the machines get their new configuration. A lower rank goes first.
//   - A machine that is being removed comes first. Its placement driver stops, if it has one.
//   - Next come machines that take over a placement driver or get a new address. The cluster thus soon has all its
//     drivers again.
//   - Machines that run the backup come last. The backup needs the other machines, and a problem with its storage
//     must not delay them.
func (r *Rollout) rankOf(s bundle.State, b bundle.Written) int {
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

// takesSeat reports whether m is an existing machine that should run a placement driver, but has none yet. This
// happens when m takes over the driver of a removed machine.
func (r *Rollout) takesSeat(p bundle.Plan, m bundle.Machine) bool {
	d := r.described[m.Host]
	return m.Driver != "" && d.Cluster == p.ID && !d.HasDriver
}

// checkSpare fails if installing a machine's new configuration would stop a daemon that the cluster needs right now.
// Daemons stop in these cases:
//   - The machine is removed, or changes its address.
//   - The machine's router moves into or out of the store's process.
//
// Even unrelated commands need this check, because an unfinished command may have left such a change in the
// configuration.
func (r *Rollout) checkSpare(ctx context.Context, s bundle.State, host string, retired bool) error {
	d := r.described[host]
	movesWhileServing := d.Cluster == s.Plan.ID && d.Host != host && d.HasHost
	stopsDriver := movesWhileServing || (retired && d.HasDriver)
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

// postpone makes the current command skip the machine b.Host, so that the machine keeps its old configuration. If
// this postpones the machine's removal, its placement driver keeps running. The replacement driver must then not
// start yet, so that driver's machine is skipped too.
func (r *Rollout) postpone(p bundle.Plan, b bundle.Written, cause error) {
	r.skipped[b.Host] = fmt.Errorf("%s: %w", b.Host, cause)
	for _, m := range p.Machines {
		if b.Retired && r.takesSeat(p, m) {
			r.skipped[m.Host] = fmt.Errorf("%s: %w", m.Host, cause)
		}
	}
}

// missed returns an error that names the machines that were skipped, and so did not get the new configuration. It
// returns nil if there are none.
func (r *Rollout) missed(s bundle.State) (err error) {
	for _, m := range s.Plan.Machines {
		err = errors.Join(err, r.skipped[m.Host])
	}
	if err != nil {
		return fmt.Errorf("%w\nThe change has not reached all machines. Remove the cause, or replace or retire a lost machine, and repeat the command", err)
	}
	return nil
}
