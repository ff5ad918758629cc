package routertest

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
)

// Inspect executes a request directly on a shard's data, even if the shard has no leader or has split.
func (c *Cluster) Inspect(id ident.ShardID, r *kvpb.Request) *kvpb.Response {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.shards[id].data.Do(r)
}

// Answer returns a store's response to a request, or nil if the store sends none.
func (c *Cluster) Answer(store ident.StoreID, r *kvpb.Request) *kvpb.Response {
	c.mu.Lock()
	script := c.script
	c.requests[store]++
	c.mu.Unlock()
	if script != nil {
		apply := func() *kvpb.Response {
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.execute(store, c.shards[ident.ShardID(r.Target.Shard)], r)
		}
		if answer, played := script(store, r, apply); played {
			return answer
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.shards[ident.ShardID(r.Target.Shard)]
	if refusal := c.unavailable(store, s, r); refusal != nil {
		return Refuse(refusal)
	}
	// A cut is a consistent snapshot of all shards. Serve its requests before checking the leader and the epoch,
	// because a snapshot stays readable after either has changed.
	if step := r.GetCutStep(); step.GetOwner() != 0 && step.Step == kvpb.CutStep_CUT_STEP_RELEASE {
		for _, other := range c.shards { // one request releases all shards that the store has of a snapshot
			other.data.Cut(store, r)
		}
	}
	if answer := s.data.Cut(store, r); answer != nil {
		return answer
	}
	if refusal := c.refusal(store, s, r); refusal != nil {
		return Refuse(refusal)
	}
	return c.execute(store, s, r)
}

// execute runs a request regardless of leadership.
func (c *Cluster) execute(store ident.StoreID, s *shard, r *kvpb.Request) *kvpb.Response {
	if refusal := c.unavailable(store, s, r); refusal != nil {
		return Refuse(refusal)
	}
	if key := s.foreignKey(r); key != nil {
		return Refuse(kvpb.Detail(kvpb.Reason_REASON_FAULT, "the router sent the key %q to shard %d, which does not own it", key, s.id))
	}
	if s.draining && r.GetTxnPrepare() != nil {
		return Refuse(kvpb.Detail(kvpb.Reason_REASON_BUSY, "shard %d is about to split", s.id))
	}
	if r.GetScanPage().GetOthers() != nil {
		return c.mergedPage(store, s, r)
	}
	if r.GetCounters().GetOthers() != nil {
		return c.mergedCounters(store, s, r)
	}
	return s.data.Do(r)
}

// Refuse wraps an error in a response.
func Refuse(d *kvpb.ErrorDetail) *kvpb.Response {
	return &kvpb.Response{Answer: &kvpb.Response_Error{Error: d}}
}

func (c *Cluster) refusal(store ident.StoreID, s *shard, r *kvpb.Request) *kvpb.ErrorDetail {
	switch {
	case s.leader != store:
		d := kvpb.Detail(kvpb.Reason_REASON_NOT_LEADER, "store %d does not lead shard %d", store, s.id)
		d.Term = s.term
		if c.hints && s.leader != 0 {
			d.Leader = &kvpb.LeaderHint{Store: uint64(s.leader), Generation: s.epoch.Generation, Term: s.term}
		}
		return d
	case r.Target.Epoch.GetGeneration() != s.epoch.Generation || r.Target.Epoch.GetVersion() != s.epoch.Version:
		d := kvpb.Detail(kvpb.Reason_REASON_EPOCH_STALE, "shard %d is of another epoch", s.id)
		d.Epoch = &metapb.Epoch{Generation: s.epoch.Generation, Version: s.epoch.Version}
		return d
	}
	return nil
}
