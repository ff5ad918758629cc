package backup

import (
	"context"
	"errors"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/router/client"
)

// twoShardsAt returns the positions of two shards with the same history ID and version.
func twoShardsAt(historyID uint32, version uint64) []*kvpb.CutPosition {
	at := &kvpb.FeedPosition{Generation: 1, HistoryId: historyID, Version: version}
	return []*kvpb.CutPosition{{Range: &metapb.HashRange{Last: 9}, Position: at}, {Range: &metapb.HashRange{First: 10, Last: 1<<32 - 1}, Position: at}}
}

func deltaAt(historyID uint32, version uint64) *Delta {
	d := &Delta{}
	d.setPositions(twoShardsAt(historyID, version))
	return d
}

func TestADeltaOfAnotherHistoryCoversNoCut(t *testing.T) {
	for _, c := range []struct {
		historyID uint32
		version   uint64
		want      bool
	}{{7, 99, false}, {7, 100, true}, {7, 101, true}, {8, 100, false}, {8, 101, false}, {0, 99, false}, {0, 100, true}} {
		if got := deltaAt(c.historyID, c.version).covers(twoShardsAt(7, 100)); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

// refusingShards refuses the changes of each range with the error for its first hash.
type refusingShards struct {
	FollowSource
	refusals map[uint32]error
}

func (r refusingShards) CutChanges(_ context.Context, _ []byte, after *kvpb.CutPosition) (*kvpb.CutChangesResponse, error) {
	return nil, r.refusals[after.Range.First]
}

// The versions are equal, so only the history IDs show that the shards must be asked.
func TestAChainEndsWithTheReasonOfTheShardThatHasLostWrites(t *testing.T) {
	trimmed := &client.Error{Kind: kvpb.Kind_KIND_REFUSED, Reason: kvpb.Reason_REASON_HISTORY_GONE, Message: "shard 1 no longer has all changes"}
	lost := &client.Error{Kind: kvpb.Kind_KIND_REFUSED, Reason: kvpb.Reason_REASON_HISTORY_GONE, Message: "shard 2 has been rolled back"}
	for second, want := range map[error]string{nil: "known", trimmed: "known", lost: lost.Message, client.ErrCutLost: ""} {
		from := refusingShards{refusals: map[uint32]error{0: trimmed, 10: second}}
		got, err := gravestReason(t.Context(), from, deltaAt(7, 100), client.Cut{Positions: twoShardsAt(8, 100)}, "known")
		if got != want || errors.Is(err, client.ErrCutLost) != (want == "") {
			t.Errorf("the second shard answers %v: %q, %v", second, got, err)
		}
	}
}
