package cli_test

import (
	"context"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func (f *fakePlacement) ListTransactions(context.Context, *pdpb.ListTransactionsRequest) (*pdpb.ListTransactionsResponse, error) {
	return &pdpb.ListTransactionsResponse{Leaderless: []uint64{7}, Shards: []*pdpb.ShardTransactions{
		{Shard: 1, LeaderStore: 2, ConflictsPerSecond: 120, LockWaitsPerSecond: 0.5, Key: []byte("count\n")},
		{Shard: 2, LeaderStore: 3, Open: 4, OldestAgeMs: 31_200, OldestHomeShard: 7, Waiting: 9, Stuck: "shard 7 decides it"},
	}}, f.fails
}

func TestTransactionsAreListedWithTheStuckOnesFirst(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := twoShards().start(t)
		got := f.run("txn", "ls")
		want := `2 store 3 4 31s shard 7 9 0 0 - 1 store 2 0 - - 0 120 0.5 count\n ! stuck in shard 2: shard 7 decides it not included: 1 shard without a leader`
		if got.code != 0 || !strings.Contains(strings.Join(strings.Fields(got.out), " "), want) {
			t.Errorf("%+v", got)
		}
		if got := f.run("txn", "ls", "-o", "json"); !strings.Contains(got.out, `"oldest_decided_by": 7`) {
			t.Errorf("%+v", got)
		}
	})
}

func TestOnlyRiskyChangesAskForAConfirmation(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, c := range []struct {
			line, typed     string
			sent, confirmed bool
		}{
			{"config set txn.sync off", "", false, false},
			{"config set txn.sync off", "risk half a transaction\n", true, true},
			{"config set txn.sync off --yes", "", true, true},
			{"config set txn.sync on", "", true, false},
			{"config set split.auto on", "", true, false},
			{"shard split 1", "", true, false},
		} {
			f := twoShards()
			got := f.start(t).runTyping(c.typed, c.line)
			if (got.code == 0) != c.sent || (len(f.placement.asked) > 0) != c.sent {
				t.Errorf("%s, typing %q: sent %v, said %+v", c.line, c.typed, f.placement.asked, got)
			}
			for _, asked := range f.placement.asked {
				if asked.(interface{ GetConfirmed() bool }).GetConfirmed() != c.confirmed {
					t.Errorf("%s, typing %q: sent %v", c.line, c.typed, asked)
				}
			}
		}
	})
}
