package load_test

import (
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestTheLinksOfRoutersAreListedWithAName(t *testing.T) {
	two := livetest.OpenTwo(t, router.Config{})
	waittest.Until(t, "each router has named the link of the other, and no client", func() bool {
		r, err := two.LoadClient().ListClients(two.As("admin"), &loadpb.ListClientsRequest{Filter: &loadpb.ClientFilter{Name: "miruvor-router"}})
		return err == nil && r.Total == 2 && r.Clients[0].Router != r.Clients[1].Router
	})
}

func TestASlowRequestHasTheNameThatItsUserKnows(t *testing.T) {
	two := livetest.OpenTwo(t, router.Config{SlowRequest: time.Nanosecond})
	two.Redis(two.A, "ann").Do("hset", "ann/h", "f", "v")
	two.Redis(two.A, "ann").Do("scan", "0")
	var calls []string
	for _, slow := range two.Load("ann").SlowRequests {
		calls = append(calls, slow.Call)
	}
	if slices.Sort(calls); !slices.Equal(slices.Compact(calls), []string{"collection_write", "scan"}) {
		t.Errorf("the calls are %v", calls)
	}
}
