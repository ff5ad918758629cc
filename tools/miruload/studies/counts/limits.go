package counts

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/tools/internal/scrape"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// margin is the share by which a count may rise.
const margin = 0.05

// slack is added to the margin, so that work in the background cannot fail a small count.
var slack = counts{routerMessages: 0.1, raftMessages: 0.2, entryBytes: 20, syncs: 0.1}

// uncertainty is the error of a whole measurement, which its calls share. Go counts allocations late, and a reading of
// the metrics does not always cost the same. For a router, errors of about 6,000 allocations and 1 MB were seen.
var uncertainty = counts{routerAllocations: 10_000, routerBytes: 1.5e6, storeAllocations: 20_000, storeBytes: 3e6}

// explanation allows a rise that is the price of a decision.
type explanation struct {
	// since is the commit of the release that lacks the decision. So an explanation ends with the next release.
	since string
	// calls has the ends of the calls' names.
	calls []string
	// factors multiply the counts of the release.
	factors map[counter]float64
	reason  string
}

const rc4 = "1528fa318c3d"

var explanations = []explanation{
	{
		since: rc4, calls: []string{"put", "transfer", "MSET"}, factors: map[counter]float64{syncs: 3, raftMessages: 1.7},
		reason: "From level 16 on, the followers sync each write too, and report that to the leader.",
	},
	{
		since: rc4, calls: []string{"put", "get", "transfer", "MSET"}, factors: map[counter]float64{storeAllocations: 2.5, storeBytes: 1.7},
		reason: "Version 3.7 of etcd-raft allocates each field of a message, so the stores allocate more for each call that passes through Raft.",
	},
	{
		since: rc4, calls: []string{": scan"},
		factors: map[counter]float64{routerMessages: 2, routerAllocations: 1.35, routerBytes: 1.35, storeAllocations: 1.3, storeBytes: 1.3},
		reason:  "A scan now shows one state, for which the router asks each store twice.",
	},
}

// explanationsFor returns those that hold beside the build that the cluster runs.
func explanationsFor(ctx context.Context, before *cluster.Cluster) (known []explanation, _ error) {
	page, err := scrape.Read(ctx, before.RouterMetrics[0])
	if err != nil {
		return nil, err
	}
	for _, e := range explanations {
		matches, err := page.Count("miruvor_build_info", e.since)
		if err != nil {
			return nil, err
		}
		if matches > 0 {
			known = append(known, e)
		}
	}
	return known, nil
}

// comparison has the counts of one call in both builds.
type comparison struct {
	call        string
	times       int // how often the call was repeated
	before, now counts
	known       []explanation
}

// rises describes each count that is above its limit.
func (c comparison) rises() (rises []string) {
	for i := range numCounters {
		if limit := c.limit(i); c.now[i] > limit {
			rises = append(rises, fmt.Sprintf("%s: %s rose from %s to %s, and the limit is %s",
				c.call, counters[i].title, format(c.before[i]), format(c.now[i]), format(limit)))
		}
	}
	return rises
}

func (c comparison) limit(of counter) float64 {
	expected := c.before[of]
	for _, e := range c.known {
		if slices.ContainsFunc(e.calls, func(end string) bool { return strings.HasSuffix(c.call, end) }) {
			expected *= cmp.Or(e.factors[of], 1)
		}
	}
	return expected*(1+margin) + slack[of] + uncertainty[of]/float64(c.times)
}

func (c comparison) cells() []runner.Cell {
	cells := []runner.Cell{runner.Text("call", c.call)}
	for i := range numCounters {
		cells = append(cells, runner.Text(counters[i].title, format(c.before[i])+" / "+format(c.now[i])))
	}
	return cells
}

func (c comparison) String() string {
	var texts []string
	for _, cell := range c.cells() {
		texts = append(texts, cell.Text)
	}
	return strings.Join(texts, " | ")
}

func format(count float64) string {
	if count >= 100 {
		return report.Count(count)
	}
	return fmt.Sprintf("%.1f", count)
}
