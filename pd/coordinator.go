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

// coordinator does the leader's background work: it creates, forms, recovers and schedules
// shards.
//
// Each of these reads the view, decides, and writes a record to etcd. The write is slow, so the
// view's lock cannot be held across it, and yet no two decisions may interleave. One goroutine
// therefore makes them all. It is the only writer of shard records and of the scheduler config
// in its term, and admin calls that need its state run on it (term.runOnCoordinator).
//
// A timer or an urgent report starts a round (runOnce):
//
//  1. loadRecords, if a write has failed. Its outcome is unknown, so no later step may use the
//     cached revisions.
//  2. bootstrap writes the initial shards, and form starts their first generations.
//  3. advanceSplits advances the splits, and resolve the recovery of shards that cannot elect.
//  4. raiseLevel raises the feature level, and reserveDueKeyspaces and advanceDurability follow it.
//  5. place advances the running operations, then lets the schedulers start new ones.
//     completeSuccessions removes the stores that this has made needless.
//  6. advanceVerification has replicas compared, and storeRoster saves the list of routers.
//
// Step 1 must be first. Because step 5 follows 2 and 3, its snapshot shows their records, and it
// sends nothing to a shard whose recovery has just begun. An error ends the round.
//
// Invariants:
//
//   - A change goes to etcd, then to the view, then to the streams. Stores and routers never see
//     a record that the next leader would not find (R23).
//   - Each write holds only while the term lasts, and a shard's record only replaces the revision
//     in shards. A deposed or outdated coordinator changes nothing.
//   - Operations exist only in memory. The next leader finds their traces in records and reports,
//     and completes or rolls them back.
//   - Stores register on other goroutines. A step that changes store records, or relies on there
//     being no new store, holds term.registry until the view has the result.
type coordinator struct {
	*term
	// shards holds each shard's record as last read or written. The next write of a record succeeds only if etcd
	// still has the revision cached here.
	shards map[ident.ShardID]meta.Shard
	// stale is set after a write with an unknown outcome. The records must then be read again.
	stale   bool
	placing placing
	// durability is the durability plan as last read from etcd or written to it.
	durability meta.DurabilityPlan
	// replacedSplits keeps the records of abandoned splits that a later attempt has overwritten in etcd.
	replacedSplits []*metapb.Shard
	// roster is the list of routers that etcd stores. After a failed write, the two may differ.
	roster        []meta.Router
	rosterUnknown bool
	synced        storedSynced
}

// run works until the term is over and returns why.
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

// wait serves queued calls until there may be work.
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

// runOnce does the work that is due.
func (c *coordinator) runOnce(ctx context.Context) error {
	if c.stale {
		if err := c.loadRecords(ctx); err != nil {
			return err
		}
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
	if err := c.storeSynced(ctx, time.Now()); err != nil {
		return err
	}
	return c.storeRoster(ctx)
}

// loadRecords reads all records from etcd. It ignores the shards' records until all initial shards are written,
// because a part of them would give a route table with gaps.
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
	durability, err := c.metaTerm.ReadDurability(ctx)
	if err != nil {
		return err
	}
	c.applyDurability(durability)
	c.stale = false
	c.notifyStreams()
	return nil
}

func (c *coordinator) recordShard(v *cluster.View, s meta.Shard) {
	c.shards[ident.ShardID(s.Id)] = s
	v.ApplyShard(s.Shard, time.Now())
}

// notifyStreams tells the streams that records have changed.
func (c *coordinator) notifyStreams() {
	c.routes.notify()
	c.instructions.notify()
}

// bootstrap creates the initial shards once enough stores run, or resumes an earlier leader's
// plan.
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
	for done := false; !done; {
		var err error
		done, err = c.metaTerm.Bootstrap(ctx, c.cluster.Settings, stores)
		if err != nil {
			return err
		}
	}
	c.log.Info("created the initial shards", "shards", c.cluster.Settings.Shards, "stores", stores)
	return c.loadRecords(ctx)
}

// form starts the first generation of every shard whose stores have reserved replica IDs.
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
