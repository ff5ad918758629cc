package pd

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// resolve ends generations that cannot go on, and begins the next ones.
func (k *coordinator) resolve(ctx context.Context) error {
	for {
		due := k.resolutions()
		if len(due) == 0 {
			return nil
		}
		next, err := k.won.Resolve(ctx, due)
		if err != nil {
			return err
		}
		k.withView(func(v *cluster.View) {
			for _, s := range next {
				k.recordShard(v, s)
			}
		})
		for i, s := range next {
			k.logResolution(due[i].Shard.Shard, s.Shard)
		}
		k.notifyStreams()
	}
}

func (k *coordinator) resolutions() []meta.Resolved {
	var due []meta.Resolved
	k.withView(func(v *cluster.View) {
		for _, next := range v.Resolutions(time.Now()) {
			due = append(due, meta.Resolved{Shard: k.shards[ident.ShardID(next.Id)], Next: next})
		}
	})
	return due
}

// logResolution logs and counts a step of a recovery.
func (k *coordinator) logResolution(was, is *metapb.Shard) {
	log := k.log.With("shard", is.Id, "attempt", is.GetSeal().GetAttempt())
	switch f := is.Formation; {
	case is.Generation == was.Generation && is.Seal.State == metapb.SealState_SEAL_STATE_SEALING:
		k.metrics.sealed.Inc()
		log.Warn("sealing a shard for recovery: too few replicas have a log to elect a leader", "generation", is.Generation, "stores", is.Stores)
	case is.Generation == was.Generation:
		log.Warn("recovery abandoned: too few stores sealed the shard; its replicas resume", "generation", is.Generation)
	case f.Loss == "":
		k.metrics.reformed.WithLabelValues("none").Inc()
		log.Warn("recovered a shard; no acknowledged write is missing", "generation", f.Generation, "base", f.BaseIndex, "source", f.Source)
	default:
		k.metrics.reformed.WithLabelValues("possible").Inc()
		log.Error("RECOVERED A SHARD, AND ACKNOWLEDGED WRITES MAY BE MISSING", "generation", f.Generation, "base", f.BaseIndex, "source", f.Source, "why", f.Loss)
	}
}

// recovery carries a forced recovery to the coordinator, the only writer of shards.
type recovery struct {
	shard  ident.ShardID
	dead   []ident.StoreID
	answer chan error // has room for one
}

// RecoverShard implements pdpb.PDServer.
func (s *service) RecoverShard(ctx context.Context, req *pdpb.RecoverShardRequest) (*pdpb.RecoverShardResponse, error) {
	t, err := s.leading()
	if err != nil {
		return nil, err
	}
	word := recovery{shard: ident.ShardID(req.Shard), answer: make(chan error, 1)}
	for _, id := range req.DeadStores {
		word.dead = append(word.dead, ident.StoreID(id))
	}
	var said *pdpb.RecoverShardResponse
	t.withView(func(v *cluster.View) {
		said = v.Recovery(word.shard, word.dead, time.Now())
		said.Committed = req.Commit && v.Accepted(word.shard, word.dead, req.Generation, req.Attempt)
	})
	if said.Committed { // a retry after a lost response
		said.Obstacle = ""
		return said, nil
	}
	if !req.Commit || said.Obstacle != "" {
		return said, nil
	}
	if req.Generation != said.Generation || req.Attempt != said.Attempt { // a retry cannot succeed
		return nil, status.Errorf(codes.FailedPrecondition, "shard %d is in generation %d, attempt %d by now, not %d, %d: review the possible loss again",
			req.Shard, said.Generation, said.Attempt, req.Generation, req.Attempt)
	}
	select {
	case t.asked <- func(k *coordinator) { word.answer <- k.forceRecovery(ctx, word) }:
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-t.ctx.Done():
		return nil, s.server.notLeader()
	}
	select {
	case err := <-word.answer:
		if err != nil {
			return nil, s.answer(t, err)
		}
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-t.ctx.Done():
		return nil, s.server.notLeader()
	}
	said.Committed = true
	return said, nil
}

// forceRecovery records an administrator's acceptance of the loss.
func (k *coordinator) forceRecovery(ctx context.Context, word recovery) error {
	var next *metapb.Shard
	var obstacle string
	k.withView(func(v *cluster.View) {
		if obstacle = v.Recovery(word.shard, word.dead, time.Now()).Obstacle; obstacle == "" {
			next = v.Recovered(word.shard, word.dead)
		}
	})
	if obstacle != "" {
		return meta.Refusal(obstacle)
	}
	release, err := k.holdRegistry(ctx)
	if err != nil {
		return err
	}
	defer release()
	shard, banned, err := k.won.Recover(ctx, meta.Resolved{Shard: k.shards[word.shard], Next: next}, word.dead)
	if err != nil {
		k.stale = true
		return err
	}
	k.withView(func(v *cluster.View) {
		for _, s := range banned {
			v.ApplyStore(s.Store, uint64(s.Revision))
		}
		k.recordShard(v, shard)
	})
	k.log.Error("AN ADMINISTRATOR ACCEPTS THAT ACKNOWLEDGED WRITES OF A SHARD ARE LOST", "shard", word.shard, "dead", word.dead)
	k.notifyStreams()
	return nil
}
