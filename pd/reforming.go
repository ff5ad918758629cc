package pd

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// resolve writes the next steps of all shard recoveries to etcd.
func (c *coordinator) resolve(ctx context.Context) error {
	for {
		due := c.resolutions()
		if len(due) == 0 {
			return nil
		}
		next, err := c.metaTerm.Resolve(ctx, due)
		if err != nil {
			return err
		}
		c.withView(func(v *cluster.View) {
			for _, s := range next {
				c.recordShard(v, s)
			}
		})
		for i, s := range next {
			c.logResolution(due[i].Shard.Shard, s.Shard)
			c.logSplit(due[i].Shard.Shard, s.Shard)
		}
		c.notifyStreams()
	}
}

func (c *coordinator) resolutions() []meta.Resolved {
	var due []meta.Resolved
	c.withView(func(v *cluster.View) {
		for _, next := range v.Resolutions(time.Now()) {
			due = append(due, meta.Resolved{Shard: c.shards[ident.ShardID(next.Id)], Next: next})
		}
	})
	return due
}

// logResolution logs that a shard's recovery has begun, was abandoned or has finished, and updates the metrics. The
// arguments are the shard's old and new records.
func (c *coordinator) logResolution(was, is *metapb.Shard) {
	log := c.log.With("shard", is.Id, "attempt", is.GetSeal().GetAttempt())
	switch f := is.Formation; {
	case is.Generation == was.Generation && is.Seal.State == metapb.SealState_SEAL_STATE_SEALING:
		c.metrics.sealed.Inc()
		log.Warn("sealing a shard for recovery: too few replicas have a log to elect a leader", "generation", is.Generation, "stores", is.Stores)
	case is.Generation == was.Generation:
		log.Warn("recovery abandoned: too few stores sealed the shard; its replicas resume", "generation", is.Generation)
	case f.Loss == "":
		c.metrics.reformed.WithLabelValues("none").Inc()
		log.Warn("recovered a shard; no acknowledged write is missing", "generation", f.Generation, "base", f.BaseIndex, "source", f.Source)
	default:
		c.metrics.reformed.WithLabelValues("possible").Inc()
		log.Error("RECOVERED A SHARD, AND ACKNOWLEDGED WRITES MAY BE MISSING", "generation", f.Generation, "base", f.BaseIndex, "source", f.Source, "why", f.Loss)
	}
}

// recovery is an administrator's request to force a shard's recovery. It is passed to the coordinator, because only
// the coordinator writes shard records.
type recovery struct {
	shard ident.ShardID
	dead  []ident.StoreID
	done  chan error // receives the result; buffered, so that the coordinator does not block
}

// RecoverShard implements pdpb.PDServer. It lets an administrator force a shard's recovery, at the risk of losing
// writes. Unless req.Commit is set, it only describes the possible loss.
func (s *service) RecoverShard(ctx context.Context, req *pdpb.RecoverShardRequest) (*pdpb.RecoverShardResponse, error) {
	t, err := s.leading()
	if err != nil {
		return nil, err
	}
	forced := recovery{shard: ident.ShardID(req.Shard), done: make(chan error, 1)}
	for _, id := range req.DeadStores {
		forced.dead = append(forced.dead, ident.StoreID(id))
	}
	var resp *pdpb.RecoverShardResponse
	t.withView(func(v *cluster.View) {
		resp = v.Recovery(forced.shard, forced.dead, time.Now())
		resp.Committed = req.Commit && v.Accepted(forced.shard, forced.dead, req.Generation, req.Attempt)
	})
	// If this recovery was already accepted, the call is a retry after a lost response, so report success.
	if resp.Committed {
		resp.Obstacle, resp.ObstacleKind = "", 0
		return resp, nil
	}
	if req.Commit && resp.Obstacle != "" && !t.informed.Load() {
		return nil, s.statusOf(t, client.NotYet(resp.Obstacle))
	}
	if !req.Commit || resp.Obstacle != "" {
		return resp, nil
	}
	// Refuse the request if the shard has changed since the administrator's dry run. The administrator has accepted
	// only the loss of writes that the dry run showed, and must review it again.
	if req.Generation != resp.Generation || req.Attempt != resp.Attempt {
		return nil, status.Errorf(codes.FailedPrecondition, "shard %d is in generation %d, attempt %d by now, not %d, %d: review the possible loss again",
			req.Shard, resp.Generation, resp.Attempt, req.Generation, req.Attempt)
	}
	select {
	case t.calls <- func(c *coordinator) { forced.done <- c.forceRecovery(ctx, forced) }:
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-t.ctx.Done():
		return nil, s.server.notLeader()
	}
	select {
	case err := <-forced.done:
		if err != nil {
			return nil, s.statusOf(t, err)
		}
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-t.ctx.Done():
		return nil, s.server.notLeader()
	}
	resp.Committed = true
	return resp, nil
}

// forceRecovery writes to etcd an administrator's decision to recover a shard even though acknowledged writes may be
// lost.
func (c *coordinator) forceRecovery(ctx context.Context, forced recovery) error {
	var next *metapb.Shard
	var obstacle string
	c.withView(func(v *cluster.View) {
		obstacle = v.Recovery(forced.shard, forced.dead, time.Now()).Obstacle
		if obstacle == "" {
			next = v.Recovered(forced.shard, forced.dead, time.Now())
		}
	})
	if obstacle != "" {
		return meta.Refusal(obstacle)
	}
	release, err := c.holdRegistry(ctx)
	if err != nil {
		return err
	}
	defer release()
	was := c.shards[forced.shard]
	shard, banned, err := c.metaTerm.Recover(ctx, meta.Resolved{Shard: was, Next: next}, forced.dead)
	if err != nil {
		c.stale = true
		return err
	}
	c.withView(func(v *cluster.View) {
		for _, s := range banned {
			v.ApplyStore(s.Store, uint64(s.Revision))
		}
		c.recordShard(v, shard)
	})
	c.logSplit(was.Shard, next)
	c.log.Error("AN ADMINISTRATOR ACCEPTS THAT ACKNOWLEDGED WRITES OF A SHARD ARE LOST", "shard", forced.shard, "dead", forced.dead)
	c.notifyStreams()
	return nil
}
