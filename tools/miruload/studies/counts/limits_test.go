package counts

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/tools/miruload/cluster"
)

var ofAPut = counts{
	routerAllocations: 100, routerBytes: 8000, storeAllocations: 150, storeBytes: 12000, routerMessages: 1, raftMessages: 8, entryBytes: 400, syncs: 1,
}

func TestARiseOfAnyCountIsReported(t *testing.T) {
	for c := range numCounters {
		compared := comparison{call: "etcd: put", times: 5000, before: ofAPut, now: ofAPut}
		compared.now[c] *= 1 + margin
		if rises := compared.rises(); len(rises) > 0 {
			t.Errorf("a rise within the margin is reported: %q", rises)
		}
		compared.now[c] = ofAPut[c] * 1.2
		if rises := compared.rises(); len(rises) != 1 || !strings.HasPrefix(rises[0], "etcd: put: "+counters[c].title+" rose") {
			t.Errorf("a fifth more of %q is reported as %q", counters[c].title, rises)
		}
	}
}

func TestAnExplanationCoversOnlyItsCallsAndItsAmount(t *testing.T) {
	known := []explanation{{calls: []string{"put"}, factors: map[counter]float64{syncs: 2}}}
	for _, c := range []struct {
		call  string
		syncs float64
		rises int
	}{{"etcd: put", 2, 0}, {"etcd: put", 3, 1}, {"etcd: get", 2, 1}} {
		compared := comparison{call: c.call, times: 5000, before: ofAPut, now: ofAPut, known: known}
		compared.now[syncs] = c.syncs
		if rises := compared.rises(); len(rises) != c.rises {
			t.Errorf("%s with %v syncs: got %q, want %d rises", c.call, c.syncs, rises, c.rises)
		}
	}
}

func TestExplanationsHoldOnlyBesideTheirRelease(t *testing.T) {
	for commit, holds := range map[string]bool{rc4: true, "0123456789ab": false} {
		addr := serveMetrics(t, func() string {
			return fmt.Sprintf("# TYPE miruvor_build_info gauge\nmiruvor_build_info{commit=%q} 1\n", commit)
		})
		known, err := explanationsFor(t.Context(), &cluster.Cluster{RouterMetrics: []string{addr}})
		if err != nil || (len(known) > 0) != holds {
			t.Errorf("beside %s, %d explanations hold (%v)", commit, len(known), err)
		}
	}
}

func TestAMeterSumsTheStoresAndLeavesOutItsOwnCost(t *testing.T) {
	var calls atomic.Int64
	daemon := func() string {
		var allocations atomic.Int64
		return serveMetrics(t, func() (page string) {
			n := calls.Load()
			for name, count := range map[string]int64{
				"go_memstats_mallocs_total": 7*n + allocations.Add(5000), "go_memstats_alloc_bytes_total": 100 * n,
				"miruvor_store_apply_bytes_total": n, "miruvor_store_response_syncs_total": n,
			} {
				page += fmt.Sprintf("# TYPE %s counter\n%[1]s %d\n", name, count)
			}
			return page + fmt.Sprintf(`# TYPE miruvor_router_batch_requests histogram
miruvor_router_batch_requests_count %d
# TYPE miruvor_transport_messages_total counter
miruvor_transport_messages_total{direction="sent"} %[1]d
miruvor_transport_messages_total{direction="received"} %[1]d
`, n)
		})
	}
	var m meter
	if err := m.start(t.Context(), &cluster.Cluster{RouterMetrics: []string{daemon()}, StoreMetrics: []string{daemon(), daemon()}}); err != nil {
		t.Fatal(err)
	}
	calls.Add(10)
	want := counts{routerAllocations: 7, routerBytes: 100, storeAllocations: 14, storeBytes: 200, routerMessages: 1, raftMessages: 2, entryBytes: 2, syncs: 2}
	if got, err := m.perCall(t.Context(), 10); err != nil || got != want {
		t.Errorf("got %v (%v), want %v", got, err, want)
	}
}

func serveMetrics(t *testing.T, page func() string) (addr string) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, page()) }))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}
