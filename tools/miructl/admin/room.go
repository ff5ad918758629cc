package admin

import (
	"context"
	"fmt"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/internal/keyspace"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// Growth is how many bytes of keys and values a command adds to a layout of a namespace. It is negative for a deletion.
type Growth struct {
	Layout keyspace.Namespace
	Bytes  int64
}

// CheckRoom fails if a store's share of the growth exceeds its free space, because a full disk stops the writes of all
// namespaces. It assumes that values do not compress, and that the keys of a spread layout are distributed evenly.
func (c *Cluster) CheckRoom(ctx context.Context, growth ...Growth) error {
	return c.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		stores, err := pd.ListStores(ctx)
		if err != nil {
			return c.Explain(err)
		}
		shards, err := pd.ListShards(ctx)
		if err != nil {
			return c.Explain(err)
		}
		return checkRoom(stores.Stores, shards.Shards, growth)
	})
}

func checkRoom(stores []*pdpb.StoreStatus, shards []*pdpb.ShardStatus, growth []Growth) error {
	needs := map[uint64]float64{}
	for _, s := range shards {
		for _, g := range growth {
			for _, store := range s.Shard.GetStores() {
				needs[store] += float64(g.Bytes) * shareOf(g.Layout, s.Shard.GetRange())
			}
		}
	}
	for _, s := range stores {
		disk := diskspace.Space{CapacityBytes: s.Stats.GetCapacityBytes(), FreeBytes: s.Stats.GetAvailableBytes()}
		need, reserve := uint64(max(0, needs[s.Store.GetId()])), diskspace.ReserveOf(disk).Resume()
		if need > 0 && disk.Below(need+reserve) {
			return exit.Refusal(fmt.Errorf("the keys may not fit: store %d would get %s, and has %s free above its reserve; "+
				"make room or add a store, or give --ignore-free-space if the values compress well",
				s.Store.GetId(), humanize.IBytes(need), humanize.IBytes(disk.FreeBytes-min(reserve, disk.FreeBytes))))
		}
	}
	return nil
}

// shareOf returns the part of a layout's keys that lies in a range of hashes.
func shareOf(layout keyspace.Namespace, hashes *metapb.HashRange) float64 {
	if layout.Spread {
		return (float64(hashes.GetLast()-hashes.GetFirst()) + 1) / (1 << 32)
	}
	if hash := uint32(partition.Of(layout.Prefix())); hashes.GetFirst() <= hash && hash <= hashes.GetLast() {
		return 1
	}
	return 0
}
