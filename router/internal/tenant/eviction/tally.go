package eviction

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// tally adds up the evicted and expired keys that the leaders of a namespace's shards report. A leader keeps its
// counts in memory, and starts from zero in each term. The totals here never fall. They miss only the keys that a
// leader removed after its last response.
type tally struct {
	name             string
	last             map[ident.ShardID]*kvpb.EvictResponse // each shard's last response, or nil
	evicted, expired uint64
	exhausted        bool
	// failures has the error of each shard whose last measurement has failed, and nil for the others.
	failures map[ident.ShardID]error
	// refusing holds the shards whose last request to evict keys has failed.
	refusing map[ident.ShardID]bool
	// probing has the failed shards to which a request is under way in the background.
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
