package scan

import (
	"context"
	"math"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
)

// The cursor of a child reads from a parent that has returned, and drops its sibling's records.
func TestAScanHoldsNoBudgetForARecordThatItDrops(t *testing.T) {
	var cache routes.Cache
	parent := &pdpb.Route{Shard: 1, Range: &metapb.HashRange{Last: math.MaxUint32}, Epoch: &metapb.Epoch{Version: 3}}
	if err := cache.Apply(&pdpb.RouteUpdate{Full: true, Routes: []*pdpb.Route{parent}}); err != nil {
		t.Fatal(err)
	}
	small := &kvpb.Record{Key: []byte("a")}
	large := &kvpb.Record{Key: []byte("b"), Value: make([]byte, 2*minPageBytes)}
	for name, test := range map[string]struct {
		page []*kvpb.Record
		own  *kvpb.Record
		want int
	}{
		"its own":                {[]*kvpb.Record{small, large}, large, len(large.Value)},
		"another's":              {[]*kvpb.Record{large}, small, 0},
		"another's, after small": {[]*kvpb.Record{small, large}, small, 0},
	} {
		fetch := func(_ context.Context, _ parts.Piece, _ *kvpb.ScanPageRequest, respond func(*kvpb.Response)) {
			respond(&kvpb.Response{Answer: &kvpb.Response_ScanPage{ScanPage: &kvpb.ScanPageResponse{Records: test.page}}})
		}
		limiter := calls.NewGatherLimiter(1<<20, nil)
		m := newMerge(t.Context(), leadersOf(&cache, fetch), &kvpb.ScanRequest{}, span{}, limiter.Begin())
		hash := partition.Of(test.own.Key)
		if err := m.begin(partition.Range{First: hash, Last: hash}, 1); err != nil {
			t.Fatal(err)
		}
		if held := limiter.Used(); held != int64(test.want) {
			t.Errorf("%s: %d bytes are held, want %d", name, held, test.want)
		}
	}
}

func TestTheFirstPageOfAWideShardIsLongEnoughForItsHashes(t *testing.T) {
	pieces := []parts.Piece{
		{Pin: parts.Pin{Shard: 1}, Hashes: partition.Range{Last: 1<<20 - 1}},
		{Pin: parts.Pin{Shard: 2}, Hashes: partition.Range{First: 1 << 20, Last: math.MaxUint32}},
	}
	var limits [3]uint32 // by shard
	from := source{
		divide: func(partition.Range) []parts.Piece { return pieces },
		fetch: func(_ context.Context, from parts.Piece, r *kvpb.ScanPageRequest, respond func(*kvpb.Response)) {
			limits[from.Pin.Shard] = r.Limit
			respond(&kvpb.Response{Answer: &kvpb.Response_ScanPage{ScanPage: &kvpb.ScanPageResponse{}}})
		},
	}
	m := newMerge(t.Context(), from, &kvpb.ScanRequest{Limit: 100}, span{}, calls.NewGatherLimiter(1<<20, nil).Begin())
	if err := m.begin(partition.Whole, 1); err != nil {
		t.Fatal(err)
	}
	if limits[1] < 50 || limits[2] != 100 {
		t.Errorf("the narrow shard is asked for %d records, and the wide one for %d", limits[1], limits[2])
	}
}
