package eviction

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// tally counts a namespace's evicted and expired keys, from the reports of its shards' leaders.
//
// A leader's own counts restart at zero in each Raft term, but these totals never decrease. When a leader is
// replaced, the keys that it removed since its last report stay uncounted.
type tally struct {
	name             string
	last             map[ident.ShardID]*kvpb.EvictResponse // each shard's last response, or nil
	evicted, expired uint64
	exhausted        bool
	// failures holds, for each shard, the error of the last request for its size, or nil if that request succeeded.
	failures map[ident.ShardID]error
	// refusing holds the shards whose last request to evict keys has failed.
	refusing map[ident.ShardID]bool
	// Unavailable shards are probed in the background, to notice when they return. "probing" holds the shards with a
	// probe in flight.
	probing map[ident.ShardID]bool
}

func newTally(name string) *tally {
	return &tally{
		name: name, last: map[ident.ShardID]*kvpb.EvictResponse{}, failures: map[ident.ShardID]error{},
		refusing: map[ident.ShardID]bool{}, probing: map[ident.ShardID]bool{},
	}
}

func (t *tally) add(shard ident.ShardID, got *kvpb.EvictResponse) {
	before := t.last[shard]
	if before.GetTerm() != got.Term {
		before = nil
	}
	if got.EvictedInTerm < before.GetEvictedInTerm() || got.ExpiredInTerm < before.GetExpiredInTerm() {
		return // a newer response has already been counted
	}
	t.evicted += got.EvictedInTerm - before.GetEvictedInTerm()
	t.expired += got.ExpiredInTerm - before.GetExpiredInTerm()
	t.last[shard] = got
}
