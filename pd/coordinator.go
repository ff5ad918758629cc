package pd

import (
	"context"
	"errors"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/metapb"
)

// coordinator does the leading driver's background work: it creates, starts, recovers and schedules shards.
//
// Each task reads the cluster.View, makes a decision, and writes a record to etcd. Decisions must not interleave, but
// an etcd write is too slow to hold the view's lock. One goroutine therefore makes all decisions, and is the only
// writer of shard records and the scheduler config. Admin calls that need its state run on it too
// (term.runOnCoordinator).
//
// A timer or an urgent report triggers runOnce, which takes these steps:
//
//  1. Reload the records if an etcd write has failed, because that write may have taken effect (loadRecords).
//  2. End a late switch of a namespace (abortLateSwitch). Create and start the initial shards (bootstrap, form).
//  3. Advance splits and recoveries (advanceSplits, resolve).
//  4. Advance changes of the feature level, the reserved key prefixes and the durability settings (raiseLevel,
//     reserveDueKeyspaces, advanceDurability).
//  5. Advance the running operations, and schedule new ones (place). Remove replaced stores that no shard needs
//     (completeSuccessions).
//  6. Advance the comparison of replicas, and save the list of routers (advanceVerification, storeRoster).
//
// Step 1 must be first. Step 5 must see the records that steps 2 and 3 have written, so that it sends nothing to a
// shard whose recovery has just begun. After an error, the remaining steps are skipped.
//
// Invariants:
//
//   - A change goes first to etcd, then to the view, and then to stores and routers. They never see a record that the
//     next leader would not find (R23).
//   - A write succeeds only while the term lasts. A shard's record is replaced only if it still has the cached
//     revision. So a deposed or outdated coordinator changes nothing.
//   - Operations exist only in memory. The next leader sees half-finished operations in the records and reports, and
//     completes or rolls them back.
//   - Stores register on other goroutines. A step that changes store records, or assumes that no new store appears,
//     holds the lock term.registry until the view has the result.
type coordinator struct {
	*term
	// shards holds each shard's record as last read or written. The next write of a record succeeds only if etcd
	// still has the revision cached here.
	shards map[ident.ShardID]meta.Shard
	// stale is set after an etcd write with an unknown outcome. The coordinator must then read its cached records
	// from etcd again.
	stale   bool
	placing placing
	// durability caches etcd's record of the durability settings, including the progress of any change to them.
	durability meta.DurabilityPlan
	// etcd keeps only the latest attempt to split each shard, so a new attempt replaces an abandoned one.
	// replacedSplits keeps the replaced records in memory, so that the history of operations can still show them.
	replacedSplits []*metapb.Shard
	// roster is the list of known routers, as last saved in etcd. rosterUnknown is true after a failed write, because
	// etcd may then hold either the old list or the new one.
	roster        []meta.Router
	rosterUnknown bool
	synced        storedSynced
}

// run does the coordinator's background work until this driver stops leading, and returns the reason why it stopped.
func (c *coordinator) run(ctx context.Context) error {
	tick := time.NewTicker(coordinatorInterval)
	defer tick.Stop()
	step := time.NewTicker(stride)
	defer step.Stop()
	for {
		if err := c.runOnce(ctx); err != nil {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if errors.Is(err, meta.ErrDeposed) {
				return err
			}
			c.stale = true
			c.log.Warn("coordinator failed, retrying", "cause", err)
		}
		if err := c.wait(ctx, tick.C, step.C); err != nil {
			return err
		}
	}
}

// wait blocks until there may be background work to do. Meanwhile it runs the functions that other goroutines queue
// with runOnCoordinator.
func (c *coordinator) wait(ctx context.Context, tick, step <-chan time.Time) error {
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-c.work:
			return nil
		case <-tick:
			return nil
		case now := <-step:
			if c.placing.due(now) {
				return nil
			}
		case do := <-c.calls:
			do(c)
		}
	}
}

// runOnce runs each of the coordinator's background tasks once, and stops at the first error.
func (c *coordinator) runOnce(ctx context.Context) error {
	if c.stale {
		if err := c.loadRecords(ctx); err != nil {
			return err
		}
	}
	if err := c.abortLateSwitch(ctx); err != nil {
		return err
	}
	if err := c.bootstrap(ctx); err != nil {
		return err
	}
	if err := c.form(ctx); err != nil {
		return err
	}
	if err := c.advanceSplits(ctx); err != nil {
		return err
	}
	if err := c.resolve(ctx); err != nil {
		return err
	}
	if err := c.raiseLevel(ctx, (*cluster.View).DueLevel); err != nil {
		return err
	}
	if err := c.reserveDueKeyspaces(ctx); err != nil {
		return err
	}
	if err := c.advanceDurability(ctx); err != nil {
		return err
	}
	if err := c.place(ctx, time.Now()); err != nil {
		return err
	}
	if err := c.completeSuccessions(ctx); err != nil {
		return err
	}
	if err := c.advanceVerification(ctx); err != nil {
		return err
	}
	if err := c.mode.store(ctx, c.metaTerm); err != nil {
		return err
	}
	if err := c.markCopied(ctx); err != nil {
		return err
	}
	if err := c.storeSynced(ctx, time.Now()); err != nil {
		return err
	}
	return c.storeRoster(ctx)
}

// loadRecords reads all records from etcd. It ignores the shards' records until all initial shards are written,
// because an incomplete set of shards would leave gaps in the route table.
func (c *coordinator) loadRecords(ctx context.Context) error {
	release, err := c.holdRegistry(ctx)
	if err != nil {
		return err
	}
	defer release()
	p, err := c.metaTerm.Read(ctx)
	if err != nil {
		return err
	}
	stored, err := c.metaTerm.Level(ctx)
	if err != nil {
		return err
	}
	c.shards = make(map[ident.ShardID]meta.Shard)
	c.withView(func(v *cluster.View) {
		v.SetLevel(stored)
		for _, s := range p.StoresByRevision() {
			v.ApplyStore(s.Store, uint64(s.Revision))
		}
		if p.Bootstrap == nil || !p.Bootstrap.Done {
			return
		}
		for _, s := range p.Shards {
			c.recordShard(v, s)
		}
		v.SetBootstrapped()
	})
	config, err := c.metaTerm.ReadSchedulerConfig(ctx)
	if err != nil {
		return err
	}
	c.applyConfig(config)
	scale, err := c.metaTerm.ReadWeightScale(ctx)
	if err != nil {
		return err
	}
	c.withView(func(v *cluster.View) { v.SetWeightScale(cluster.WeightScale(scale)) })
	durability, err := c.metaTerm.ReadDurability(ctx)
	if err != nil {
		return err
	}
	c.applyDurability(durability)
	// A split may have begun under an earlier leader, or have begun or ended by a write whose response was lost.
	for _, parent := range c.splitRecords() {
		c.recordSplitEvent(parent)
	}
	c.stale = false
	c.notifyStreams()
	return nil
}

func (c *coordinator) recordShard(v *cluster.View, s meta.Shard) {
	c.shards[ident.ShardID(s.Id)] = s
	v.ApplyShard(s.Shard, time.Now())
}

// notifyStreams wakes the goroutines that send routes to routers and instructions to stores, after records have
// changed.
func (c *coordinator) notifyStreams() {
	c.routes.notify()
	c.instructions.notify()
}

// bootstrap creates the initial shards once enough stores are running. If an earlier leader has begun to create them,
// it finishes that work.
func (c *coordinator) bootstrap(ctx context.Context) error {
	var bootstrapped bool
	var stores, overLimit []ident.StoreID
	c.withView(func(v *cluster.View) {
		bootstrapped = v.Bootstrapped()
		stores = v.RunningStores(time.Now())
		_, overLimit = v.OverLimit(stores)
	})
	if bootstrapped || len(stores) < int(c.cluster.Settings.InitialStores) || len(overLimit) > 0 {
		return nil
	}
	if err := c.raiseLevel(ctx, func(v *cluster.View, _ time.Time) level.Level { return v.BootstrapLevel(stores) }); err != nil {
		return err
	}
	if err := c.reserveNewKeyspaces(ctx); err != nil {
		return err
	}
	layout := c.firstLayout(stores)
	for done := false; !done; {
		var err error
		done, err = c.metaTerm.Bootstrap(ctx, c.cluster.Settings, stores, layout)
		if err != nil {
			return err
		}
	}
	c.log.Info("created the initial shards", "shards", c.cluster.Settings.Shards, "stores", stores)
	return c.loadRecords(ctx)
}

// form starts the first generation of new shards. A shard starts once its stores have reserved IDs for its replicas.
func (c *coordinator) form(ctx context.Context) error {
	for {
		due := c.due()
		if len(due) == 0 {
			return nil
		}
		formed, err := c.metaTerm.Form(ctx, due)
		if err != nil {
			return err
		}
		c.withView(func(v *cluster.View) {
			for _, s := range formed {
				c.recordShard(v, s)
			}
		})
		c.metrics.formed.Add(float64(len(formed)))
		c.log.Info("formed shards", "shards", shardIDs(formed))
		c.notifyStreams()
	}
}

func (c *coordinator) due() []meta.Formed {
	var due []meta.Formed
	c.withView(func(v *cluster.View) {
		now := time.Now()
		for _, s := range v.Due(now) {
			id := ident.ShardID(s.Id)
			due = append(due, meta.Formed{Shard: c.shards[id], Formation: v.Formation(id, now)})
		}
	})
	return due
}

func shardIDs(shards []meta.Shard) []uint64 {
	var ids []uint64
	for _, s := range shards {
		ids = append(ids, s.Id)
	}
	return ids
}
