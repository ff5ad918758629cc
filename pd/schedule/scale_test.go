package schedule

import (
	"fmt"
	"maps"
	"runtime"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// TestCostGrowsWithTheClusterAndNoFaster compares two clusters with equally many replicas per
// store. Work that is quadratic costs 16 times as much per shard in the larger one. The test counts the bytes that are
// sent and allocated. A loop that allocates nothing shows only in BenchmarkScale.
func TestCostGrowsWithTheClusterAndNoFaster(t *testing.T) {
	const (
		growth = 16
		// Slices and maps grow in steps, and a store of the larger cluster has more partners.
		memorySlack = 2
		// leastBytes hides what the runtime allocates meanwhile.
		leastBytes = 2 << 10
		// Larger IDs take more bytes.
		trafficSlack = 1.2
	)
	run := func(stores, shards int) (costs [3]*cost) {
		d := newDriver(t, stores, shards)
		costs[0] = d.run(1)
		d.loaded = true
		costs[1] = d.run(3)
		d.loseStore()
		costs[2] = d.run(4)
		if costs[2].instructions == 0 {
			t.Fatal("the repair has not begun")
		}
		return costs
	}
	small, large := run(6, 96), run(6*growth, 96*growth)
	for i, period := range []string{"idle", "under load", "in a repair"} {
		if s, l := small[i].traffic(), large[i].traffic(); float64(l) > trafficSlack*growth*float64(s) {
			t.Errorf("%s, the traffic grows from %d to %d bytes in a cluster %d times as large", period, s, l, growth)
		}
		for _, part := range slices.Sorted(maps.Keys(small[i].allocated)) {
			s, l := max(small[i].allocated[part], leastBytes), large[i].allocated[part]
			t.Logf("%s, %s: %d and %d bytes, %.1f times as much per shard", period, part, s, l, float64(l)/float64(growth*s))
			if l > memorySlack*growth*s {
				t.Errorf("%s, the allocations of %q grow from %d to %d bytes in a cluster %d times as large", period, part, s, l, growth)
			}
		}
	}
}

// BenchmarkScale prints the traffic and the CPU time of the placement driver in a simulated
// cluster that is idle, then under load, and then loses a store. Run it with -v -benchtime 1x.
func BenchmarkScale(b *testing.B) {
	for _, size := range []struct{ stores, shards int }{{25, 1024}, {100, 4096}} {
		b.Run(fmt.Sprintf("%d stores, %d shards", size.stores, size.shards), func(b *testing.B) {
			for b.Loop() {
				d := newDriver(b, size.stores, size.shards)
				b.Logf("whole route table: %d B; list of all shards: %d B",
					proto.Size(d.view.Routes(nil, d.now)), proto.Size(&pdpb.ListShardsResponse{Shards: d.view.ShardStatuses(nil, d.now)}))
				b.Logf("idle: %v", d.run(5))
				d.loaded = true
				b.Logf("under load: %v", d.run(5))
				b.Logf("from the death of a store with %d replicas until it is down: %v", len(d.stores[0].replicas), d.loseStore())
				b.Logf("from then until all shards are fully replicated: %v", d.repair())
			}
		})
	}
}

// driver does for a fleet what the coordinator and the streams of package pd do, in one round per
// second and without etcd. It also answers one router and the status calls.
type driver struct {
	*fleet
	in Input
	// routes is the version that the router has.
	routes *pdpb.RouteVersion
	// removals are the fences under which stores leave shards.
	removals map[ident.ShardID]*metapb.Fence
	status   *pdpb.ClusterStatusResponse
	cost     *cost
}

// cost is what a period of simulated time took.
type cost struct {
	seconds, reportBytes           int
	routes, routeBytes             int
	instructions, instructionBytes int
	// cpu holds, for each part of the work, the CPU time that it took in each second.
	cpu map[string][]time.Duration
	// allocated holds the bytes that each part allocated in all.
	allocated map[string]uint64
}

func (c *cost) traffic() int { return c.reportBytes + c.routeBytes + c.instructionBytes }

func (c *cost) String() string {
	text := fmt.Sprintf("%d s, reports %d B/s, %d routes in %d B, %d instructions in %d B\n  CPU per second, median (longest):",
		c.seconds, c.reportBytes/c.seconds, c.routes, c.routeBytes, c.instructions, c.instructionBytes)
	for _, part := range slices.Sorted(maps.Keys(c.cpu)) {
		times := slices.Sorted(slices.Values(c.cpu[part]))
		text += fmt.Sprintf(" %s %.2f (%.2f) ms;", part, 1000*times[len(times)/2].Seconds(), 1000*slices.Max(times).Seconds())
	}
	return text
}

// newDriver makes all shards too large and leaves no room for a split, so that the split scheduler
// examines every shard in every pass.
func newDriver(tb testing.TB, stores, shards int) *driver {
	d := &driver{fleet: newFleet(tb, stores, shards), removals: map[ident.ShardID]*metapb.Fence{}}
	rules := placement.Rules{SplitBytes: fleetShardBytes / 2, SplitWindow: time.Second}
	d.in = Input{
		Rules: rules.WithDefaults(), Controller: operation.NewController(), History: &History{},
		MaySplit: func(id ident.ShardID) error { return d.view.MaySplit(id, d.now) },
	}
	timing := cluster.DefaultTiming
	timing.Disconnected = time.Second // nothing is planned while the driver waits for a store
	d.view.SetTiming(timing)
	d.view.SetDownAfter(2 * time.Second)
	d.routes = d.view.RouteVersion()
	return d
}

func (d *driver) run(seconds int) *cost {
	return d.runUntil(func() bool { return d.cost.seconds == seconds })
}

// loseStore kills the first store and runs until it counts as down.
func (d *driver) loseStore() *cost {
	d.loaded = false
	d.kill(d.stores[0])
	return d.runUntil(func() bool { return d.in.Survey.Stores[0].Gone() })
}

func (d *driver) repair() *cost {
	return d.runUntil(func() bool { return d.status.ShardsFullyReplicated == d.status.ShardsTotal })
}

func (d *driver) runUntil(done func() bool) *cost {
	d.cost = &cost{cpu: map[string][]time.Duration{}, allocated: map[string]uint64{}}
	for range 1000 {
		d.advance()
		d.exchange()
		d.place()
		d.answer()
		d.cost.seconds++
		if done() {
			return d.cost
		}
	}
	d.tb.Fatalf("no end after %v", d.cost)
	return nil
}

// measure records the allocations, and the CPU time of this thread.
func (d *driver) measure(part string, work func()) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	allocated := memory.TotalAlloc
	var before, after unix.Timespec
	d.must(unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &before))
	work()
	d.must(unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &after))
	d.cost.cpu[part] = append(d.cost.cpu[part], time.Duration(after.Nano()-before.Nano()))
	runtime.ReadMemStats(&memory)
	d.cost.allocated[part] += memory.TotalAlloc - allocated
}

// exchange takes one report of each store and responds to it.
func (d *driver) exchange() {
	live := slices.DeleteFunc(slices.Clone(d.stores), func(s *fleetStore) bool { return s.dead })
	reports, responses := make([]*pdpb.StoreReport, len(live)), make([][]*pdpb.Order, len(live))
	for i, s := range live {
		reports[i] = d.report(s)
		d.cost.reportBytes += proto.Size(reports[i])
	}
	d.measure("reports", func() {
		for i, s := range live {
			d.must(d.view.ApplyReport(s.session, reports[i], d.now))
			if d.view.NeedsCoordinator(s.session, d.now) {
				d.tb.Fatal("a shard needs a recovery, which the fleet does not simulate")
			}
			responses[i] = d.view.Instructions(s.session)
		}
	})
	for i, s := range live {
		for _, instr := range responses[i] {
			d.cost.instructions++
			d.cost.instructionBytes += proto.Size(instr)
			d.obey(s, instr)
		}
	}
}

func (d *driver) place() {
	var acts []*operation.Act
	d.measure("snapshot", func() { d.in.Survey = d.view.Survey(d.now) })
	d.measure("advance", func() { acts, _ = d.in.Controller.Advance(d.in.Survey) })
	for i := range d.in.Survey.Shards {
		acts = append(acts, d.dropLeaver(&d.in.Survey.Shards[i])...)
	}
	d.act(acts)
	d.measure("pass", func() {
		for _, op := range Pass(d.in) {
			d.must(d.in.Controller.Take(op, d.now))
		}
	})
	d.measure("splits", func() {
		d.in.History.Observe(d.in.Survey, d.in.Rules)
		if len(Splits(d.in)) > 0 {
			d.tb.Fatal("a shard splits, which the fleet does not simulate")
		}
	})
	d.measure("issues", func() { Issues(d.in) })
}

func (d *driver) act(acts []*operation.Act) {
	instructions := map[ident.StoreID][]*pdpb.Order{}
	for _, act := range acts {
		record := d.groups[act.Shard-1].record
		if act.Host != 0 {
			d.setHosts(act.Shard, append(slices.Clone(record.Stores), uint64(act.Host)))
			continue
		}
		if change := act.Instruction.GetChange(); change != nil {
			change.Fence = d.view.NextFence()
		}
		act.Instruction.Shard = record
		instructions[act.To] = append(instructions[act.To], act.Instruction)
	}
	d.view.SetInstructions(instructions)
}

// dropLeaver drops an allowed store that the shard no longer needs, or raises the fence for that.
func (d *driver) dropLeaver(sh *cluster.ShardInfo) []*operation.Act {
	at := slices.IndexFunc(sh.Hosts, func(s ident.StoreID) bool { return sh.Peer(s) == nil })
	if at < 0 || sh.Leader == 0 || d.in.Controller.On(sh.ID) != nil {
		delete(d.removals, sh.ID)
		return nil
	}
	if d.removals[sh.ID] == nil {
		d.removals[sh.ID] = d.view.NextFence()
	}
	if d.view.MayLeave(sh.ID, sh.Hosts[at], d.removals[sh.ID]) == nil {
		d.setHosts(sh.ID, slices.Delete(slices.Clone(d.groups[sh.ID-1].record.Stores), at, at+1))
		return nil
	}
	raise := &pdpb.Order{Step: &pdpb.Order_RaiseFence{RaiseFence: &pdpb.RaiseFence{Fence: d.removals[sh.ID]}}}
	return []*operation.Act{{Shard: sh.ID, To: sh.Leader.Store(), Instruction: raise}}
}

func (d *driver) setHosts(id ident.ShardID, stores []uint64) {
	g := d.groups[id-1]
	g.record = proto.CloneOf(g.record)
	g.record.Stores = stores
	d.view.ApplyShard(g.record, d.now)
}

// answer serves a router, and the calls of the console, miructl and the metrics.
func (d *driver) answer() {
	if update := d.view.Routes(d.routes, d.now); update != nil {
		d.routes = update.Version
		d.cost.routes += len(update.Routes)
		d.cost.routeBytes += proto.Size(update)
	}
	d.measure("status", func() {
		d.status = d.view.Summary(d.now)
		health.AddIssues(d.status, health.Issues(d.view.Inspect(d.now)))
	})
	d.measure("lists", func() {
		d.view.StoreStatuses(d.now)
		health.ExplainOutages(d.view.Inspect(d.now), d.view.ShardStatuses(nil, d.now))
	})
	d.measure("transactions", func() { health.ExplainStuck(d.view.Inspect(d.now), d.view.Transactions(d.now).Shards) })
}
