package store

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func storeOfWorkers(n int) *Store {
	s := &Store{config: Config{Store: 1}, replicas: map[ident.ShardID]*lifecycle{}}
	for i := range n {
		s.workers = append(s.workers, &worker{index: i})
	}
	return s
}

func TestReplicasAndFirstLeadersUseAllWorkersWhateverTheirIDs(t *testing.T) {
	for _, stores := range []int{3, 4, 6, 8, 12, 16, 100} {
		for workers := 2; workers <= 16; workers++ {
			var rows []*localpb.Replica
			for i := range 8 * stores {
				on := []uint64{uint64(i%stores + 1), uint64((i+1)%stores + 1), uint64((i+2)%stores + 1)}
				if slices.Contains(on, 1) {
					rows = append(rows, &localpb.Replica{Shard: &metapb.Shard{Id: uint64(i + 1), Stores: on}})
				}
			}
			s := storeOfWorkers(workers)
			s.assignWorkers(rows)
			replicas, leaders := make([]int, workers), make([]int, workers)
			for _, row := range rows {
				i := s.workerOf(ident.ShardID(row.Shard.Id)).index
				replicas[i]++
				if row.Shard.Stores[0] == 1 {
					leaders[i]++
				}
			}
			if slices.Min(replicas) == 0 || slices.Max(replicas)-slices.Min(replicas) > 2 || slices.Max(leaders)-slices.Min(leaders) > 1 {
				t.Errorf("%d stores: the workers have the replicas %v and the leaders %v", stores, replicas, leaders)
			}
		}
	}
}

func TestANewReplicaTakesThePlaceOfARemovedOneAndAShardKeepsItsWorker(t *testing.T) {
	s := storeOfWorkers(4)
	add := func(id ident.ShardID) *worker {
		s.assignWorkers([]*localpb.Replica{{Shard: &metapb.Shard{Id: uint64(id)}}})
		return s.workerOf(id)
	}
	add(4)
	add(8)
	freed := add(12)
	add(16)
	delete(s.replicas, 12)
	if got := add(20); got != freed {
		t.Errorf("the new replica is on worker %d, although worker %d had none", got.index, freed.index)
	}
	delete(s.replicas, 4)
	if got := add(12); got != freed {
		t.Errorf("the shard has returned to worker %d, and not to worker %d", got.index, freed.index)
	}
}

func TestARunningStoreSpreadsShardsWhoseIDsShareAFactor(t *testing.T) {
	c := newClusterWith(t, 0, func(c *cluster) { c.workers = 4 })
	c.eventually("four shards are reserved", func() bool {
		for id := uint64(4); id <= 16; id += 4 {
			c.stores[1].Execute(&pdpb.Order{Shard: &metapb.Shard{Id: id, Version: 1}, Step: &pdpb.Order_Reserve{}})
		}
		return len(c.stores[1].Report()) == 4
	})
	for _, when := range []string{"at first", "after a restart"} {
		used := map[*worker]bool{}
		for id := ident.ShardID(4); id <= 16; id += 4 {
			used[c.stores[1].workerOf(id)] = true
		}
		if len(used) != 4 {
			t.Errorf("%s, four replicas use %d of four workers", when, len(used))
		}
		c.restart(1)
	}
}

func TestAResumedSplitKeepsItsWorkerAlthoughTheParentIsGone(t *testing.T) {
	c := newClusterWith(t, 0, func(c *cluster) { c.workers = 4 })
	parent := &metapb.Shard{Id: 7, Split: &metapb.Split{Children: []*metapb.SplitChild{{Shard: 8}, {Shard: 9}}}}
	e := c.stores[1].config.Engine
	b := e.NewBatch()
	localspace.PutSplit(b, &localpb.Split{Parent: parent})
	c.must(e.Commit(b, true))
	b.Release()
	c.restart(1)
	s := c.stores[1]
	resumed := s.workerOf(7)
	s.Execute(&pdpb.Order{Shard: parent, Step: &pdpb.Order_Transfer{}})
	if got := s.workerOf(7); got != resumed {
		t.Errorf("the split was resumed by worker %d, and its events go to worker %d", resumed.index, got.index)
	}
}
