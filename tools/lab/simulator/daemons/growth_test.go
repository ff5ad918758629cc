package daemons

import (
	"flag"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

var showGrowth = flag.Bool("growth", false, "log what each call and an idle cluster cost at each size")

const (
	growthTable, idleTable = "growth_table_test.go", "growth_table_idle_test.go"

	tenfold = 10
	// A count is flat up to flatFactor and its slack, and must exceed growsFactor if its row says that it grows. Between the
	// two, either row passes, so that chance decides nothing.
	flatFactor, growsFactor = 2.5, 1.2
	// A call costs the least of several attempts, since an attempt may wake a shard, fill a cache or meet periodic work.
	baseAttempts, maxAttempts = 3, 8
	idleTime                  = 30 * time.Second
)

// A dimension is one thing that grows.
type dimension string

const (
	routers dimension = "routers"
	stores  dimension = "stores"
	shards  dimension = "shards"
	quotas  dimension = "quotas" // spread namespaces with quotas, without clients
	// These belong to another tenant, on the router that gets the calls.
	connections dimension = "connections"
	watches     dimension = "watches" // and as many caching clients
	patterns    dimension = "patterns"
)

type sizes map[dimension]int

var baseSizes = sizes{routers: 2, stores: 3, shards: 20, quotas: 6, connections: 500, watches: 30, patterns: 300}

// counts is a set of things that the test counts, in the whole cluster.
type counts uint

const (
	requests counts = 1 << iota // from routers to stores, and their responses
	raft                        // messages of Raft
	checks                      // term checks between stores, each for many shards
	entries                     // of the log
	control                     // all other messages, such as those between routers
	work                        // bytes allocated, which stand for the work inside the processes
	matches                     // of a channel against a pattern, which allocate nothing

	messages   // of one kind, in an idle cluster
	goroutines // of one task, in an idle cluster

	// squared marks counts that grow with the number of pairs.
	squared
	// rare marks messages whose period can exceed idleTime, so that the test cannot insist on their growth.
	rare
)

var countNames = map[counts]string{
	requests: "requests", raft: "raft", checks: "checks", entries: "entries", control: "control",
	work: "work", matches: "matches", messages: "messages", goroutines: "goroutines",
}

func (c counts) String() string { return countNames[c] }

func (c counts) slack() float64 {
	if c == work {
		return 4 << 10
	}
	return 4
}

type bill map[counts]int

// TestGrowth enforces that work follows what a request touches. It does not follow the size of the cluster, or what other
// tenants do. The test makes each dimension of a small cluster ten times larger in turn, and compares the costs with the
// rows of growth_table_test.go. It must not run beside other tests, whose allocations it would count.
func TestGrowth(t *testing.T) {
	slowtest.Skip(t)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // On one core, messages form the same batches on every machine.
	var base *census
	for _, d := range slices.Sorted(maps.Keys(baseSizes)) {
		t.Run(string(d), func(t *testing.T) {
			if base == nil {
				base = takeCensus(t, "", nil)
			}
			takeCensus(t, d, base).compare(t, d, base)
		})
	}
	t.Run("workers", func(t *testing.T) { waittest.InVirtualTime(t, checkStoresUseTheirWorkers) })
	t.Run("rebuild", func(t *testing.T) { waittest.InVirtualTime(t, checkManyStoresRebuildADeadOne) })
	t.Run("together", func(t *testing.T) { waittest.InVirtualTime(t, checkWatchesStartTogether) })
}

// census is what a cluster of one size costs.
type census struct {
	idle  map[string]bill
	calls []bill // in the order of allCalls
}

// takeCensus measures the base if grown is empty. Otherwise one attempt is enough for a flat call that proves flat.
func takeCensus(t *testing.T, grown dimension, base *census) *census {
	size, c := maps.Clone(baseSizes), &census{}
	size[grown] *= tenfold
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := startScene(t, layout{routers: size[routers], stores: size[stores], shards: size[shards]}, size[quotas])
		s.listenEverywhere(oneShardNeighbour)
		s.crowd(oneShardNeighbour, size)
		s.watchEtcd(size[watches])
		c.idle = s.idle()
		s.listenEverywhere(spreadNeighbour)
		calls := allCalls()
		if base == nil {
			s.checkEveryCallIsIn(calls)
		}
		for i, call := range calls {
			c.calls = append(c.calls, s.measureLeast(call, func(attempts int, least bill) bool {
				if base == nil || (call.grows[grown] != 0 && attempts < baseAttempts) {
					return attempts == baseAttempts
				}
				return attempts == maxAttempts || call.excess(grown, base.calls[i], least) == ""
			}))
		}
	})
	return c
}

func (s *scene) measureLeast(c call, isEnough func(attempts int, least bill) bool) bill {
	least := s.measure(c)
	for attempts := 1; !isEnough(attempts, least); attempts++ {
		again := s.measure(c)
		for count := range least {
			least[count] = min(least[count], again[count])
		}
	}
	return least
}

func (c *census) compare(t *testing.T, d dimension, base *census) {
	check := func(name, table string, r row, small, large bill) {
		if *showGrowth {
			t.Logf("%s: %v, then %v", name, small, large)
		}
		if excess := r.excess(d, small, large); excess != "" {
			t.Errorf("%s: with ten times the %s,%s: mend that, or give the reason in %s", name, d, excess, table)
		}
		for count := range countNames {
			if r.grows[d]&(count|rare) == count && float64(large[count]) <= growsFactor*float64(small[count]) {
				t.Errorf("%s: %v went from %d to %d, but %s says that it grows with the %s", name, count, small[count], large[count], table, d)
			}
		}
	}
	for i, call := range allCalls() {
		check(call.String(), growthTable, call.row, base.calls[i], c.calls[i])
	}
	unlisted := maps.Clone(c.idle)
	maps.Copy(unlisted, base.idle)
	for _, r := range idleRows() {
		for name := range strings.FieldsSeq(r.of) {
			if unlisted[name] == nil {
				t.Errorf("an idle cluster has no %s: remove it from %s", name, idleTable)
			}
			delete(unlisted, name)
			check("idle "+name, idleTable, r, base.idle[name], c.idle[name])
		}
	}
	for _, name := range slices.Sorted(maps.Keys(unlisted)) {
		t.Errorf("an idle cluster has %s (%v, then %v), which has no row: add one to %s", name, base.idle[name], c.idle[name], idleTable)
	}
}

// excess describes the counts that have grown faster than the row allows.
func (r row) excess(d dimension, small, large bill) (text string) {
	allowed := r.grows[d]
	if allowed != 0 {
		allowed |= work // Every message takes work.
	}
	if allowed&requests != 0 {
		allowed |= checks // Requests share a term check only if they arrive together.
	}
	for _, count := range slices.Sorted(maps.Keys(large)) {
		from, factor := small[count], flatFactor
		if allowed&count != 0 {
			from, factor = max(from, small[requests]), factor*tenfold // The small cluster may need no message of this kind.
		}
		if allowed&count != 0 && allowed&squared != 0 {
			factor *= tenfold
		}
		if float64(large[count]) > factor*float64(from)+count.slack() {
			text += fmt.Sprintf(" %v rose from %d to %d", count, small[count], large[count])
		}
	}
	return text
}
