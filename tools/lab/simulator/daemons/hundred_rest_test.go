package daemons

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// stillTime is how long no replica or leader must have moved in a balanced cluster. The schedulers run every second.
const stillTime = 5 * time.Second

func (f *fleet) awaitBalance() {
	f.t.Helper()
	f.until(20*time.Minute, func() error {
		if err := f.isBalanced(); err != nil {
			return err
		}
		return f.isHealthy()
	})
}

func (f *fleet) isHealthy() error {
	s, err := f.pd.ClusterStatus(f.t.Context())
	switch {
	case err != nil:
		return err
	case int(s.StoresUp) != len(f.stores), len(s.Routers) != len(f.routers), len(s.Pds) != len(f.drivers):
		return fmt.Errorf("%d stores, %d routers and %d placement drivers are up", s.StoresUp, len(s.Routers), len(s.Pds))
	case int(s.ShardsFullyReplicated) != f.size.shards, int(s.ShardsWithLeader) != f.size.shards:
		return fmt.Errorf("%d shards have all replicas, and %d a leader", s.ShardsFullyReplicated, s.ShardsWithLeader)
	case len(s.Details) > 0:
		return fmt.Errorf("%d health issues: %v", len(s.Details), s.Details[0])
	}
	return nil
}

// isBalanced requires that nothing moves, that each zone has one replica of each shard, and that the stores of a zone
// have similar shares of them and of the leaders.
func (f *fleet) isBalanced() error {
	ops, err := f.pd.Placement().ListOperators(f.t.Context(), 1)
	switch {
	case err != nil:
		return err
	case len(ops.Running) > 0:
		return fmt.Errorf("%d operations run, such as %v", len(ops.Running), ops.Running[0])
	case len(ops.History) > 0 && time.Since(time.UnixMilli(ops.History[0].EndedMs)) < stillTime:
		return fmt.Errorf("an operation has just ended: %v", ops.History[0])
	}
	listed, err := f.pd.ListStores(f.t.Context())
	if err != nil {
		return err
	}
	replicas, leaders := map[string][]int{}, map[string][]int{}
	for _, s := range listed.Stores {
		zone := s.Store.Labels["zone"]
		replicas[zone], leaders[zone] = append(replicas[zone], int(s.Replicas)), append(leaders[zone], int(s.Leaders))
	}
	for zone, counts := range replicas {
		total := 0
		for _, n := range counts {
			total += n
		}
		if total != f.size.shards || !areSimilar(counts) || !areSimilar(leaders[zone]) {
			return fmt.Errorf("the stores of zone %s have %v replicas and %v leaders", zone, counts, leaders[zone])
		}
	}
	return nil
}

func areSimilar(counts []int) bool {
	return slices.Max(counts)-slices.Min(counts) <= 2+slices.Max(counts)/10
}

func (f *fleet) isQuiesced() error {
	quiesced := 0
	for _, m := range f.stores {
		n, err := f.gauge(m, "miruvor_store_sleeping_replicas")
		if err != nil {
			return err
		}
		quiesced += n
	}
	if all := fleetZones * f.size.shards; quiesced != all {
		return fmt.Errorf("%d of %d replicas are quiesced", quiesced, all)
	}
	return nil
}

func (f *fleet) gauge(m *machine, name string) (int, error) {
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return f.site.Dial()(ctx, addr) }
	request, err := http.NewRequestWithContext(f.t.Context(), http.MethodGet, "http://"+m.host+":2/metrics", nil)
	if err != nil {
		return 0, err
	}
	page, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true, DisableCompression: true}).RoundTrip(request)
	if err != nil {
		return 0, err
	}
	defer page.Body.Close()
	for lines := bufio.NewScanner(page.Body); lines.Scan(); {
		if value, found := strings.CutPrefix(lines.Text(), name+" "); found {
			return strconv.Atoi(value)
		}
	}
	return 0, fmt.Errorf("%s has no metric %s", m.host, name)
}
