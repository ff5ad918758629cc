package coord_test

import (
	"context"
	"fmt"
	"iter"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/coord"
)

func TestABurstOfMembersYieldsFewMaps(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const batches, batchKeys = 5, 1000
		f := open(t, client.Options{})
		next := stepper(t, func(ctx context.Context) iter.Seq2[map[string][]byte, error] { return coord.Members(ctx, f.kv, "api/") })
		first := next()
		for batch := range batches {
			var puts []client.Op
			for i := range batchKeys {
				puts = append(puts, client.PutOp(fmt.Appendf(nil, "api/%d/%d", batch, i), []byte("1")))
			}
			_, err := f.kv.Txn(t.Context(), client.Txn{Then: puts})
			f.must(err)
		}
		maps := 1
		for len(next()) < batches*batchKeys {
			maps++
		}
		if maps > batchKeys || len(first) > 0 {
			t.Errorf("%d maps for %d keys, and the first has grown to %d", maps, batches*batchKeys, len(first))
		}
	})
}

func TestFollowersLearnThatTheyAreCutOff(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t, client.Options{})
		election := coord.NewElection(f.kv, "api/leader", lasting)
		f.claimed(election.Campaign(t.Context(), "ann"))
		leader := stepper(t, election.Follow)
		members := stepper(t, func(ctx context.Context) iter.Seq2[coord.View[map[string][]byte], error] {
			return coord.FollowMembers(ctx, f.kv, "api/")
		})
		quiet := stepper(t, election.Observe)
		quiet()
		expect := func(stale bool) {
			t.Helper()
			l, m := leader(), members()
			if l.Value.Value != "ann" || len(m.Value) != 1 || (l.Stale != nil) != stale || (m.Stale != nil) != stale {
				t.Fatalf("the leader is %+v and the members are %+v; want stale: %v", l, m, stale)
			}
		}
		expect(false)
		f.Stores[0].Kill()
		expect(true)
		f.Stores[0].Start()
		expect(false)
		f.remove("api/leader")
		if got := quiet(); got != (coord.Leader{}) {
			t.Errorf("Observe has yielded %+v for the outage", got)
		}
	})
}
