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
	removals         map[ident.ShardID]*kvpb.Removals // each shard's last report
	evicted, expired uint64
	exhausted        bool
	// evicting is set if the last measurement has found an excess. The next one will probably find one too.
	evicting bool
	// "last" holds each shard's response, if it has sent one since the stores last summed up the namespace. "mean" is
	// an equal part of that sum, and stands in for the others. It may be nil.
	last map[ident.ShardID]*kvpb.EvictResponse
	mean *kvpb.EvictResponse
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
		refusing: map[ident.ShardID]bool{}, probing: map[ident.ShardID]bool{}, removals: map[ident.ShardID]*kvpb.Removals{},
	}
}

func (t *tally) add(got *kvpb.Removals) {
	shard := ident.ShardID(got.Shard)
	before := t.removals[shard]
	if before.GetTerm() != got.Term {
		before = nil
	}
	if got.Evicted < before.GetEvicted() || got.Expired < before.GetExpired() {
		return // a newer response has already been counted
	}
	t.evicted += got.Evicted - before.GetEvicted()
	t.expired += got.Expired - before.GetExpired()
	t.removals[shard] = got
}

func (t *tally) hasUnavailable() bool {
	for _, err := range t.failures {
		if err != nil {
			return true
		}
	}
	return false
}
