package watch

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/partition"
)

// F27.
func TestTheTokenOfASnapshotHasThePositionsOfItsPins(t *testing.T) {
	pin := func(first, last uint32, version uint64) *kvpb.CutPosition {
		return &kvpb.CutPosition{Range: &metapb.HashRange{First: first, Last: last}, Position: &kvpb.FeedPosition{Generation: 2, Version: version}}
	}
	o := &Origin{
		selection: selection{hashes: partition.Range{First: 10, Last: 99}}, issuer: issuer{cluster: 7},
		before: []mark{
			{partition.Range{First: 10, Last: 49}, position{history{generation: 1}, 1}},
			{partition.Range{First: 50, Last: 99}, position{history{generation: 1}, 2}},
		},
	}
	for want, pins := range map[string][]*kvpb.CutPosition{
		"10-99@5 ":                         {pin(0, 200, 5)},
		"10-29@5 30-49@6 50-99@7 ":         {pin(0, 4, 4), pin(5, 29, 5), pin(30, 49, 6), pin(50, 99, 7), pin(100, 200, 8)},
		"10-49@1 50-59@2 60-60@5 61-99@2 ": {pin(60, 60, 5)},
	} {
		marks, d := parseToken(o.Token(pins), &o.issuer, &o.selection)
		got := ""
		for _, m := range marks {
			got += fmt.Sprintf("%d-%d@%d ", uint32(m.hashes.First), uint32(m.hashes.Last), m.version)
		}
		if got != want {
			t.Errorf("got %s, want %s: %v", got, want, d)
		}
	}
}
