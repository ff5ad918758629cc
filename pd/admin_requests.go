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

// An admin request stays in etcd until it is done, so it survives a change of leader. The
// admin scheduler plans requests that have no operation.

const (
	// maxRequests bounds the pending requests.
	maxRequests = 1000
	// Requests expire because the cluster changes meanwhile. Leaders change faster than replicas,
	// so leader transfers expire sooner.
	wishLife     = 24 * time.Hour
	transferLife = 2 * time.Minute
	// requestStuckAfter is how long a request may lack an operation before it is reported.
	requestStuckAfter = time.Minute
)

// startRequest persists a request and starts its operation.
func (k *coordinator) startRequest(ctx context.Context, op *operator.Operation, wish *pdpb.Wish) error {
	err := k.updateSteering(ctx, func(s *pdpb.Steering) error {
		s.Wishes = slices.DeleteFunc(s.Wishes, func(w *pdpb.Wish) bool { return w.Shard == wish.Shard })
		if len(s.Wishes) >= maxRequests {
			return meta.Refuse("%d changes are pending, and the limit is %d", len(s.Wishes), maxRequests)
		}
		s.Wishes = append(s.Wishes, wish)
		return nil
	})
	if err != nil {
		return err
	}
	return k.startOperation(ctx, op, time.Now())
}

func (k *coordinator) adminRequests() []schedule.AdminRequest {
	var all []schedule.AdminRequest
	for _, w := range k.placing.steering.GetWishes() {
		all = append(all, requestOf(w))
	}
	return all
}

func requestOf(w *pdpb.Wish) schedule.AdminRequest {
	return schedule.AdminRequest{Shard: ident.ShardID(w.Shard), Action: w.Action, From: ident.StoreID(w.From), To: ident.StoreID(w.To)}
}

// dropFinishedRequests removes fulfilled and expired requests.
func (k *coordinator) dropFinishedRequests(ctx context.Context, now time.Time) error {
	settled := func(w *pdpb.Wish) bool {
		sh := k.placing.picture.Shard(ident.ShardID(w.Shard))
		return sh == nil || requestOf(w).Granted(sh) || expired(w, now)
	}
	if !slices.ContainsFunc(k.placing.steering.GetWishes(), settled) {
		return nil
	}
	for _, w := range k.placing.steering.Wishes {
		if expired(w, now) {
			k.log.Warn("a requested shard change expired before it could be completed", "shard", w.Shard, "asked", requestOf(w), "since", time.UnixMilli(w.SinceMs))
		}
	}
	return k.updateSteering(ctx, func(s *pdpb.Steering) error {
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

// dropRequests removes the requests for a shard.
func (k *coordinator) dropRequests(ctx context.Context, shard uint64) error {
	of := func(w *pdpb.Wish) bool { return w.Shard == shard }
	if !slices.ContainsFunc(k.placing.steering.GetWishes(), of) {
		return nil
	}
	return k.updateSteering(ctx, func(s *pdpb.Steering) error {
		s.Wishes = slices.DeleteFunc(s.Wishes, of)
		return nil
	})
}

// requestFindings reports requests that have no operation.
func (k *coordinator) requestFindings(now time.Time) []cluster.Finding {
	var idle []*pdpb.Wish
	for _, w := range k.placing.steering.GetWishes() {
		if now.Sub(time.UnixMilli(w.SinceMs)) > requestStuckAfter && k.placing.controller.On(ident.ShardID(w.Shard)) == nil {
			idle = append(idle, w)
		}
	}
	if len(idle) == 0 {
		return nil
	}
	return []cluster.Finding{{
		What: fmt.Sprintf("%s; the first is for shard %d: %v",
			plural.Choose(len(idle), "requested change waits", "requested changes wait"), idle[0].Shard, requestOf(idle[0])),
		Todo: fmt.Sprintf("`miructl scheduler why shard %d` says why; `miructl op cancel --shard %d` cancels it", idle[0].Shard, idle[0].Shard),
	}}
}
