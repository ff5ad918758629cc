package adminview

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Hot lists the load of shards and stores. In each list, the busiest comes first.
type Hot struct {
	Shards []Traffic `json:"shards"`
	Stores []Traffic `json:"stores"`
}

// Traffic holds the reads, writes and work per second of one shard or one store. A store's rates are summed over the
// shards that it leads.
type Traffic struct {
	ID     uint64  `json:"id"`
	Leader uint64  `json:"leader_store,omitempty"`
	Reads  float64 `json:"reads_per_second"`
	Writes float64 `json:"writes_per_second"`
	Work   float64 `json:"request_units_per_second"`
}

// Served maps a shard's ID to the read and write counters of its leader, sampled at one time.
type Served map[uint64]served

type served struct{ peer, reads, writes, extraWork uint64 }

func (s served) work() work.Units { return work.Served(s.reads+s.writes, s.extraWork) }

// ServedOf returns how many reads and writes each shard's leader has served. It skips shards without a leader.
func ServedOf(shards []*pdpb.ShardStatus) Served {
	all := make(Served, len(shards))
	for _, s := range shards {
		for _, replica := range s.Replicas {
			if r := replica.GetReport(); r.GetPeer() != 0 && r.Peer == s.GetRoute().GetLeader() {
				all[s.GetShard().GetId()] = served{r.Peer, r.ReadsServed, r.WritesServed, r.ExtraWork}
			}
		}
	}
	return all
}

// HotOf computes the rates from two samples of the counters and the time between the samples.
func HotOf(before, after Served, took time.Duration) Hot {
	v := Hot{Shards: []Traffic{}, Stores: []Traffic{}}
	stores := map[uint64]*Traffic{}
	for shard, is := range after {
		was := before[shard]
		if was.peer != is.peer || is.reads < was.reads || is.writes < was.writes || is.extraWork < was.extraWork {
			continue // Skip this shard, because a leader change or a restart has reset its counters.
		}
		v.Shards = append(v.Shards, Traffic{
			ID: shard, Leader: uint64(ident.PeerID(is.peer).Store()),
			Reads:  float64(is.reads-was.reads) / took.Seconds(),
			Writes: float64(is.writes-was.writes) / took.Seconds(),
			Work:   (is.work() - was.work()).Requests() / took.Seconds(),
		})
	}
	slices.SortFunc(v.Shards, busiestFirst)
	for _, t := range v.Shards {
		if stores[t.Leader] == nil {
			stores[t.Leader] = &Traffic{ID: t.Leader}
		}
		stores[t.Leader].Reads += t.Reads
		stores[t.Leader].Writes += t.Writes
		stores[t.Leader].Work += t.Work
	}
	for _, t := range stores {
		v.Stores = append(v.Stores, *t)
	}
	slices.SortFunc(v.Stores, busiestFirst)
	return v
}

func busiestFirst(a, b Traffic) int {
	return cmp.Or(cmp.Compare(b.Work, a.Work), cmp.Compare(a.ID, b.ID))
}
