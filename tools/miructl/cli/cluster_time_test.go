package cli

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAResetCountsOnlyTheKeysOfItsOwnShards(t *testing.T) {
	earlier := &pdpb.Redating{Changed: 100, Left: 100}
	var reset timeReset
	for i, shard := range []*pdpb.ShardReset{
		{Shard: 1, Ahead: true, Redating: earlier},
		{Shard: 1, Redating: &pdpb.Redating{Pending: true, Changed: 1, Left: 4}},
		{Shard: 1, Redating: &pdpb.Redating{Changed: 3, Left: 2}},
	} {
		reset.note(&pdpb.ResetTimeResponse{Shards: []*pdpb.ShardReset{shard, {Shard: 2, Redating: earlier}}, EarlyExpiries: []string{"lost"}})
		if waits := reset.progress().redating > 0; waits != (i == 1) {
			t.Errorf("after answer %d, it waits for TTLs: %v", i, waits)
		}
	}
	want := []string{"the time of 1 shard is set back", "keys with an expiry: 3 set back, 2 left unchanged", "lost"}
	if got := reset.statement(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
