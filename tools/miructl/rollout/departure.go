package rollout

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

// Depart moves a machine to a new address, replaces it, or removes it from the cluster. It also completes any move,
// replacement or removal that an earlier command has left unfinished.
func (r *Rollout) Depart(ctx context.Context, d bundle.Departure) (o Outcome, err error) {
	before, err := r.Dir.State()
	if err != nil {
		return o, err
	}
	after, err := before.After(d)
	if err != nil {
		return o, err
	}
	if err := r.inspect(ctx, after); err != nil {
		return o, err
	}
	if err := r.checkSuccessors(before, after, d); err != nil {
		return o, err
	}
	if err := r.checkMoved(before, d); err != nil {
		return o, err
	}
	if err := r.handOver(ctx, before, after, d); err != nil {
		return o, err
	}
	if err := r.prepare(ctx, before, d); err != nil {
		return o, err
	}
	if o.Result, err = r.Dir.Depart(d); err != nil {
		return o, err
	}
	if err := r.install(ctx, o.Result); err != nil {
		return o, err
	}
	err = r.finishDepartures(ctx, &o)
	return o, cmp.Or(err, r.missed(o.State))
}

// When a machine is moved, replaced or removed, other machines take over its work. checkSuccessors fails if one of
// these successors is unreachable or broken. The successors are:
//   - the machine at the new address, d.To
//   - any machine that takes over the placement driver or the backup process
func (r *Rollout) checkSuccessors(before, after bundle.State, d bundle.Departure) error {
	if err := r.skipped[d.To]; err != nil {
		return fmt.Errorf("%w\nGive the machine that address first. If ssh knows the key of a former machine there, run ssh-keygen -R %s", err, d.To)
	}
	for _, m := range after.Plan.Machines {
		was, _ := before.Plan.Machine(m.Host)
		if err := r.skipped[m.Host]; err != nil && (m.Driver != was.Driver || after.Backup.RunsOn(m) != before.Backup.RunsOn(was)) {
			return fmt.Errorf("%w\nThat machine must take over from %s: first bring it back, or replace or retire it", err, d.Host)
		}
	}
	return nil
}

// checkMoved refuses a move whose new host is evidently another machine. Without ssh, the installation does that.
func (r *Rollout) checkMoved(s bundle.State, d bundle.Departure) error {
	if d.Kind != bundle.Move || s.Has(d) {
		return nil
	}
	to := r.described[d.To]
	isOther := to.Cluster != "" && (to.Cluster != s.Plan.ID || !s.Plan.LeadsTo(to.Host, d.Host))
	if to.Empty || isOther {
		return fmt.Errorf("%s does not have the data of %s, and move-machine only follows a machine to its new address. %s", d.To, d.Host, bundle.InsteadOfMove)
	}
	return nil
}

// prepare waits until it is safe to move, replace or remove a machine. For a removal, it drains the machine's store.
func (r *Rollout) prepare(ctx context.Context, s bundle.State, d bundle.Departure) error {
	c, err := r.cluster(s)
	if err != nil {
		return err
	}
	old := bundle.Machine{Host: d.Host}
	check := func(judge func(View) error) error { return r.retry(ctx, checkTimeout, looking(ctx, c, judge)) }
	switch {
	case d.Kind == bundle.Retire && slices.Contains(s.Unfinished, d):
		return check(func(v View) error { return checkSpareDriver(v, s.Plan, old) })
	case s.Has(d):
		return nil
	case d.Kind == bundle.Retire:
		return r.drain(ctx, c, s.Plan, old)
	// A host that has had no bundle is another machine, even if it holds a copy of the data.
	case d.Kind == bundle.Replace, r.Machines != nil && r.described[d.To].Cluster == "":
		return check(func(v View) error {
			if err := v.checkStopped(old); err != nil && d.To != d.Host {
				return fmt.Errorf("%w, so that machine is not lost: use add-machine and retire-machine, which keep all replicas", err)
			}
			return nil
		})
	}
	return r.checkSpare(ctx, s, d.To, false)
}

// checkSpareDriver fails if stopping the machine's placement driver would leave the drivers without a quorum. It
// succeeds if the machine runs no driver.
func checkSpareDriver(v View, p bundle.Plan, m bundle.Machine) error {
	seats := len(slices.DeleteFunc(slices.Clone(p.Machines), func(m bundle.Machine) bool { return m.Driver == "" }))
	if running := len(v.Status.Pds); v.hasDriver(m) && 2*(running-1) <= seats {
		return fmt.Errorf("the cluster cannot spare the placement driver of %s, because only %d of %d run: first start or replace the others", m.Host, running, seats)
	}
	return nil
}

// drain moves all replicas off the store of a machine that is to be removed. It runs before the removal is saved in
// the configuration, so the administrator can still back out with `store undrain`. If the store is down, drain does
// not wait, and the replicas are rebuilt after the store is removed.
func (r *Rollout) drain(ctx context.Context, c Cluster, p bundle.Plan, m bundle.Machine) error {
	err := r.retry(ctx, checkTimeout, looking(ctx, c, func(v View) error {
		if err := v.checkStopped(m); err != nil && r.skipped[m.Host] != nil {
			return fmt.Errorf("%w, and ssh cannot log in to stop it: repair that, or leave out --ssh", err)
		}
		if err := checkSpareDriver(v, p, m); err != nil {
			return err
		}
		return steer(ctx, c, slices.Concat(v.storesOf(m)), pdpb.StoreAction_STORE_ACTION_DRAIN, false)
	}))
	if err != nil {
		return err
	}
	return r.await(ctx, looking(ctx, c, func(v View) error {
		running, silent := v.storesOf(m)
		for _, s := range running {
			if s.Replicas > 0 {
				return remaining{int(s.Replicas), fmt.Sprintf("replicas to move off store %d", s.Store.Id)}
			}
		}
		// Check with a dry run that the store can be removed. The placement driver refuses if the store has set aside
		// old replica data, which may hold writes that the other stores have lost. The driver makes this check only
		// for a running store, so ask before stopping the store.
		err := steer(ctx, c, slices.Concat(running, silent), pdpb.StoreAction_STORE_ACTION_REMOVE, true)
		return cmp.Or(err, checkSpareDriver(v, p, m))
	}))
}
