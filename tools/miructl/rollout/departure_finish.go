package rollout

import (
	"context"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

// finishDepartures cleans up after machines were moved to new addresses, replaced or removed. Once the daemons run at
// their new addresses, it removes the old stores and routers from the cluster. It then waits until every shard has
// all its replicas again.
func (r *Rollout) finishDepartures(ctx context.Context, o *Outcome) error {
	c, err := r.cluster(o.State)
	unfinished := slices.DeleteFunc(slices.Clone(o.Unfinished), func(d bundle.Departure) bool {
		_, answered := r.described[d.Host]
		return r.skipped[d.To] != nil || (d.Kind == bundle.Retire && answered && r.skipped[d.Host] != nil)
	})
	if err != nil || len(unfinished) == 0 {
		return err
	}
	for _, d := range unfinished {
		err := r.awaitEffect(ctx, o, looking(ctx, c, func(v View) error { return checkFollowed(v, o.Plan, d) }))
		if err != nil || o.AwaitsBundles != "" {
			return err
		}
		if err := r.await(ctx, looking(ctx, c, func(v View) error { return r.removeFormer(ctx, c, v, o.Plan, d) })); err != nil {
			return err
		}
	}
	if err := r.await(ctx, looking(ctx, c, View.checkRebuilt)); err != nil {
		return err
	}
	// A machine that has missed its bundle still lists the former addresses. The departures then stay unfinished, so
	// that `cluster check` names them.
	if err := r.missed(o.State); err != nil {
		return err
	}
	for _, d := range unfinished {
		if o.Result, err = r.Dir.FinishDeparture(d); err != nil {
			return err
		}
	}
	return nil
}

// checkFollowed returns nil once a machine's move, replacement or removal has taken effect. After a move or
// replacement, the daemons must be running at the new address. No daemon may be running at the old address, unless a
// current machine uses that address.
func checkFollowed(v View, p bundle.Plan, d bundle.Departure) error {
	switch m, planned := p.Machine(d.To); {
	// If the cluster has no machine at the new address d.To, there are no new daemons to wait for. Either the old
	// machine was removed without a replacement, or a later command has removed the replacement.
	case !planned:
	case !v.hasStore(m):
		return fmt.Errorf("the store of %s has not joined", m.Host)
	case m.Driver != "" && !v.hasDriver(m):
		return fmt.Errorf("the placement driver of %s has not joined", m.Host)
	}
	if _, inUse := p.Machine(d.Host); inUse {
		return nil
	}
	if err := v.checkStopped(bundle.Machine{Host: d.Host}); err != nil || d.Kind != bundle.Retire {
		return err
	}
	return v.checkDrivers(p)
}

// removeFormer cleans up after a machine was moved, replaced or removed. It removes the old machine's stopped stores
// from the cluster, and makes the cluster forget the old machine's router. No data is at risk: the placement driver
// refuses to remove a store that a shard may still need.
func (r *Rollout) removeFormer(ctx context.Context, c Cluster, v View, p bundle.Plan, d bundle.Departure) error {
	old := bundle.Machine{Host: d.Host}
	_, inUse := p.Machine(d.Host)
	// The code below removes every stopped store at the old machine's address. But a new machine may have taken over
	// that address. So first make sure that the new store is running, or it would be removed too.
	if err := checkFollowed(v, p, d); err != nil || (inUse && d.Kind == bundle.Move) {
		return err
	}
	_, silent := v.storesOf(old)
	if d.Kind == bundle.Move && len(silent) > 0 {
		return fmt.Errorf("store %d has not moved to %s: mount its data disk there and restart the store, "+
			"or if that is lost, run miructl store remove %[1]d", silent[0].Store.Id, d.To)
	}
	if err := steer(ctx, c, silent, pdpb.StoreAction_STORE_ACTION_REMOVE, false); err != nil {
		return err
	}
	for _, s := range silent {
		r.sayf("removed store %d of %s", s.Store.Id, d.Host)
	}
	return c.ForgetRouter(ctx, old.RouterAddr())
}
