package adminview

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Hot lists the read and write rates of shards and stores. In each list, the busiest comes first.
type Hot struct {
	Shards []Traffic `json:"shards"`
	Stores []Traffic `json:"stores"`
}

// Traffic holds the reads and writes per second of one shard or one store. A store's rates are summed over the shards
// that it leads.
type Traffic struct {
	ID     uint64  `json:"id"`
	Leader uint64  `json:"leader_store,omitempty"`
	Reads  float64 `json:"reads_per_second"`
	Writes float64 `json:"writes_per_second"`
}

// Served maps a shard's ID to the read and write counters of its leader, sampled at one time.
type Served map[uint64]served

type served struct{ peer, reads, writes uint64 }

// ServedOf returns how many reads and writes each shard's leader has served. It skips shards without a leader.
func ServedOf(shards []*pdpb.ShardStatus) Served {
	all := make(Served, len(shards))
	for _, s := range shards {
		for _, replica := range s.Replicas {
			if r := replica.GetReport(); r.GetPeer() != 0 && r.Peer == s.GetRoute().GetLeader() {
				all[s.GetShard().GetId()] = served{r.Peer, r.ReadsServed, r.WritesServed}
			}
		}
	}
	return all
}

// HotOf computes the read and write rates from two samples of the counters and the time between the samples.
func HotOf(before, after Served, took time.Duration) Hot {
	v := Hot{Shards: []Traffic{}, Stores: []Traffic{}}
	stores := map[uint64]*Traffic{}
	for shard, is := range after {
		was := before[shard]
		if was.peer != is.peer || is.reads < was.reads || is.writes < was.writes {
			continue // Skip this shard, because a leader change or a restart has reset its counters.
		}
		v.Shards = append(v.Shards, Traffic{
			ID: shard, Leader: uint64(ident.PeerID(is.peer).Store()),
			Reads:  float64(is.reads-was.reads) / took.Seconds(),
			Writes: float64(is.writes-was.writes) / took.Seconds(),
		})
	}
	slices.SortFunc(v.Shards, busiestFirst)
	for _, t := range v.Shards {
		if stores[t.Leader] == nil {
			stores[t.Leader] = &Traffic{ID: t.Leader}
		}
		stores[t.Leader].Reads += t.Reads
		stores[t.Leader].Writes += t.Writes
	}
	for _, t := range stores {
		v.Stores = append(v.Stores, *t)
	}
	slices.SortFunc(v.Stores, busiestFirst)
	return v
}

func busiestFirst(a, b Traffic) int {
	return cmp.Or(cmp.Compare(b.Reads+b.Writes, a.Reads+a.Writes), cmp.Compare(a.ID, b.ID))
}
