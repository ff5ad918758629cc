package pd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/operator"
	"github.com/miruvor/miruvor/pd/schedule"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// What a person asked for is kept in etcd until it is done: it may take longer
// than the driver that was asked leads. The scheduler admin takes up what has no
// operator.

const (
	// maxWishes bounds how many changes a person can have open.
	maxWishes = 1000
	// A wish that could not be granted for so long is dropped: nobody waits for
	// it any more, and the cluster is another one by now. Who leads changes
	// sooner than where replicas are.
	wishLife     = 24 * time.Hour
	transferLife = 2 * time.Minute
	// wishPatience is how long a wish may wait without an operator before that is
	// worth a sentence.
	wishPatience = time.Minute
)

// begin takes on what a person asked for, after it is kept.
func (k *keeper) begin(ctx context.Context, op *operator.Operator, wish *pdpb.Wish) error {
	err := k.resteer(ctx, func(s *pdpb.Steering) error {
		s.Wishes = slices.DeleteFunc(s.Wishes, func(w *pdpb.Wish) bool { return w.Shard == wish.Shard })
		if len(s.Wishes) >= maxWishes {
			return meta.Refuse("%d changes are open, at most %d can be", len(s.Wishes), maxWishes)
		}
		s.Wishes = append(s.Wishes, wish)
		return nil
	})
	if err != nil {
		return err
	}
	return k.takeOn(ctx, op, time.Now())
}

func (k *keeper) wishes() []schedule.Wish {
	var all []schedule.Wish
	for _, w := range k.placing.steering.GetWishes() {
		all = append(all, wishOf(w))
	}
	return all
}

func wishOf(w *pdpb.Wish) schedule.Wish {
	return schedule.Wish{Shard: ident.ShardID(w.Shard), Action: w.Action, From: ident.StoreID(w.From), To: ident.StoreID(w.To)}
}

// dropSettled forgets the wishes that came true, or are too old to.
func (k *keeper) dropSettled(ctx context.Context, now time.Time) error {
	settled := func(w *pdpb.Wish) bool {
		sh := k.placing.picture.Shard(ident.ShardID(w.Shard))
		return sh == nil || wishOf(w).Granted(sh) || expired(w, now)
	}
	if !slices.ContainsFunc(k.placing.steering.GetWishes(), settled) {
		return nil
	}
	for _, w := range k.placing.steering.Wishes {
		if expired(w, now) {
			k.log.Warn("what a person asked for could not be done and is given up", "shard", w.Shard, "asked", wishOf(w), "since", time.UnixMilli(w.SinceMs))
		}
	}
	return k.resteer(ctx, func(s *pdpb.Steering) error {
		s.Wishes = slices.DeleteFunc(s.Wishes, settled)
		return nil
	})
}

func expired(w *pdpb.Wish, now time.Time) bool {
	life := wishLife
	if w.Action == pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER {
		life = transferLife
	}
	return now.Sub(time.UnixMilli(w.SinceMs)) > life
}

// dropWishes forgets what a person asked for a shard.
func (k *keeper) dropWishes(ctx context.Context, shard uint64) error {
	of := func(w *pdpb.Wish) bool { return w.Shard == shard }
	if !slices.ContainsFunc(k.placing.steering.GetWishes(), of) {
		return nil
	}
	return k.resteer(ctx, func(s *pdpb.Steering) error {
		s.Wishes = slices.DeleteFunc(s.Wishes, of)
		return nil
	})
}

// wishFindings tell of wishes that nothing is done about.
func (k *keeper) wishFindings(now time.Time) []cluster.Finding {
	var idle []*pdpb.Wish
	for _, w := range k.placing.steering.GetWishes() {
		if now.Sub(time.UnixMilli(w.SinceMs)) > wishPatience && k.placing.controller.On(ident.ShardID(w.Shard)) == nil {
			idle = append(idle, w)
		}
	}
	if len(idle) == 0 {
		return nil
	}
	return []cluster.Finding{{
		What: fmt.Sprintf("%s; the first is for shard %d: %v",
			plural.Choose(len(idle), "requested change waits", "requested changes wait"), idle[0].Shard, wishOf(idle[0])),
		Todo: fmt.Sprintf("`miructl scheduler why shard %d` says why; `miructl op cancel --shard %d` forgets it", idle[0].Shard, idle[0].Shard),
	}}
}
