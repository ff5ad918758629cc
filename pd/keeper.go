package pd

import (
	"context"
	"errors"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
)

// keeperInterval is how often the keeper looks for work if nothing wakes it.
const keeperInterval = time.Second

// keeper does what a leader does unasked: it makes the first shards, forms them,
// and forms anew those that lost most of their names. It is the only writer of shards in its term.
type keeper struct {
	*term
	// shards are the records as last read or written; their revisions guard the
	// next write.
	shards map[ident.ShardID]meta.Shard
	// stale: a write's outcome is unknown, so promises must be read again.
	stale   bool
	placing placing
}

// keep works until the term is over and returns why.
func (k *keeper) keep(ctx context.Context) error {
	tick := time.NewTicker(keeperInterval)
	defer tick.Stop()
	step := time.NewTicker(stride)
	defer step.Stop()
	for {
		if err := k.turn(ctx); err != nil {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if errors.Is(err, meta.ErrDeposed) {
				return err
			}
			k.stale = true
			k.log.Warn("keeper will try again", "cause", err)
		}
		if err := k.wait(ctx, tick.C, step.C); err != nil {
			return err
		}
	}
}

// wait returns when there may be work. Meanwhile it does what others ask of it.
func (k *keeper) wait(ctx context.Context, tick, step <-chan time.Time) error {
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-k.work:
			return nil
		case <-tick:
			return nil
		case now := <-step:
			if k.placing.due(now) {
				return nil
			}
		case do := <-k.asked:
			do(k)
		}
	}
}

// turn does what is to do now.
func (k *keeper) turn(ctx context.Context) error {
	if k.stale {
		if err := k.read(ctx); err != nil {
			return err
		}
	}
	if err := k.found(ctx); err != nil {
		return err
	}
	if err := k.form(ctx); err != nil {
		return err
	}
	if err := k.resolve(ctx); err != nil {
		return err
	}
	if err := k.raiseLevel(ctx, (*cluster.View).DueLevel); err != nil {
		return err
	}
	return k.place(ctx, time.Now())
}

// read takes in all promises. Shards count once all of the first ones are
// written: before, the table of routes would have gaps.
func (k *keeper) read(ctx context.Context) error {
	release, err := k.holdRegistry(ctx)
	if err != nil {
		return err
	}
	defer release()
	p, err := k.won.Read(ctx)
	if err != nil {
		return err
	}
	stored, err := k.won.Level(ctx)
	if err != nil {
		return err
	}
	k.shards = make(map[ident.ShardID]meta.Shard)
	k.see(func(v *cluster.View) {
		v.SetLevel(stored)
		for _, s := range p.StoresByRevision() {
			v.PromiseStore(s.Store, uint64(s.Revision))
		}
		if p.Founding == nil || !p.Founding.Done {
			return
		}
		for _, s := range p.Shards {
			k.promise(v, s)
		}
		v.PromiseFounded()
	})
	steering, err := k.won.ReadSteering(ctx)
	if err != nil {
		return err
	}
	k.steer(steering)
	k.stale = false
	k.announce()
	return nil
}

func (k *keeper) promise(v *cluster.View, s meta.Shard) {
	k.shards[ident.ShardID(s.Id)] = s
	v.PromiseShard(s.Shard, time.Now())
}

// announce tells the streams that promises have changed.
func (k *keeper) announce() {
	k.routes.ring()
	k.orders.ring()
}

// found makes the first shards once enough stores run, and carries on a founding
// that an earlier leader began.
func (k *keeper) found(ctx context.Context) error {
	var founded bool
	var stores, cramped []ident.StoreID
	k.see(func(v *cluster.View) {
		founded, stores = v.Founded(), v.Founders(time.Now())
		_, cramped = v.Cramped(stores)
	})
	if founded || len(stores) < int(k.cluster.Settings.InitialStores) || len(cramped) > 0 {
		return nil
	}
	if err := k.raiseLevel(ctx, func(v *cluster.View, _ time.Time) level.Level { return v.FoundingLevel(stores) }); err != nil {
		return err
	}
	for done := false; !done; {
		var err error
		if done, err = k.won.Found(ctx, k.cluster.Settings, stores); err != nil {
			return err
		}
	}
	k.log.Info("made the first shards", "shards", k.cluster.Settings.Shards, "stores", stores)
	return k.read(ctx)
}

// form begins the first generation of every shard whose stores have named their
// replicas.
func (k *keeper) form(ctx context.Context) error {
	for {
		due := k.due()
		if len(due) == 0 {
			return nil
		}
		formed, err := k.won.Form(ctx, due)
		if err != nil {
			return err
		}
		k.see(func(v *cluster.View) {
			for _, s := range formed {
				k.promise(v, s)
			}
		})
		k.metrics.formed.Add(float64(len(formed)))
		k.log.Info("formed shards", "shards", shardIDs(formed))
		k.announce()
	}
}

func (k *keeper) due() []meta.Formed {
	var due []meta.Formed
	k.see(func(v *cluster.View) {
		now := time.Now()
		for _, s := range v.Due(now) {
			id := ident.ShardID(s.Id)
			due = append(due, meta.Formed{Shard: k.shards[id], Formation: v.Formation(id, now)})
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
