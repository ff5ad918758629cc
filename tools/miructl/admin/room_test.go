package admin

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
)

func TestEachStoreNeedsRoomForItsShareOfTheKeys(t *testing.T) {
	const gib = 1 << 30
	one, all := keyspace.Namespace{Name: "shop"}, keyspace.Namespace{Name: "shop", Spread: true}
	halves := []*metapb.HashRange{{Last: math.MaxInt32}, {First: math.MaxInt32 + 1, Last: math.MaxUint32}}
	own := uint32(partition.Of(one.Prefix())) >> 31
	shards := []*pdpb.ShardStatus{
		{Shard: &metapb.Shard{Range: halves[own], Stores: []uint64{1, 3}}},
		{Shard: &metapb.Shard{Range: halves[1-own], Stores: []uint64{2, 3}}},
	}
	stores := []*pdpb.StoreStatus{
		{Store: &metapb.Store{Id: 1}, Stats: &pdpb.StoreStats{CapacityBytes: 100 * gib, AvailableBytes: 20 * gib}},
		{Store: &metapb.Store{Id: 2}, Stats: &pdpb.StoreStats{CapacityBytes: 100 * gib, AvailableBytes: 10 * gib}},
		{Store: &metapb.Store{Id: 3}}, // It has not reported its disk.
	}
	for _, c := range []struct {
		growth []Growth
		want   string
	}{
		{[]Growth{{all, 16 * gib}}, "<nil>"},
		{[]Growth{{all, 18 * gib}}, "store 2 would get 9.0 GiB, and has 8.8 GiB free"},
		{[]Growth{{one, 18 * gib}}, "<nil>"},
		{[]Growth{{one, 30 * gib}}, "store 1 would get 30 GiB"},
		{[]Growth{{one, -20 * gib}, {one, 30 * gib}}, "<nil>"},
		{[]Growth{{one, -30 * gib}, {all, 30 * gib}}, "store 2 would get 15 GiB"},
	} {
		if got := fmt.Sprint(checkRoom(stores, shards, c.growth)); !strings.Contains(got, c.want) {
			t.Errorf("%v: got %s, want %s", c.growth, got, c.want)
		}
	}
}
