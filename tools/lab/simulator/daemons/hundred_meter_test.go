package daemons

import (
	"fmt"
	"runtime"
	"strings"
	"syscall"
	"testing/synctest"
	"text/tabwriter"
	"time"
)

// fleetRoles names the kinds of processes, in the order of [cluster.byRole].
var fleetRoles = [...]string{"driver", "store", "router"}

func (c *cluster) byRole() [len(fleetRoles)][]*machine {
	return [...][]*machine{c.drivers, c.stores, c.routers}
}

// fleetMeter measures the traffic and the memory of one run.
type fleetMeter struct {
	size   fleetSize
	phases []*fleetPhase
	// running is the phase that is being measured, or nil. The two maps hold the machines' totals at its start and at
	// the last sample.
	running     *fleetPhase
	first, last map[*machine]volume
	sampled     time.Time
	// memory holds the bytes of the leading driver, and of the average store and router.
	memory [len(fleetRoles)]float64
}

// fleetPhase holds, for each role, the highest rates of any process: over the whole phase, and between two samples.
type fleetPhase struct {
	name       string
	began      time.Time
	cpuBefore  time.Duration
	mean, peak [len(fleetRoles)]volume
}

// volume is traffic in both directions. A message is one write to a connection, and can carry many requests.
type volume struct{ messages, bytes float64 }

func volumeOf(m *machine) volume {
	p := &m.packets
	return volume{float64(p.sent.Load() + p.received.Load()), float64(p.sentBytes.Load() + p.receivedBytes.Load())}
}

// raise lifts v to the rate at which a total has grown.
func (v *volume) raise(from, to volume, within time.Duration) {
	seconds := max(1, within.Seconds())
	v.messages, v.bytes = max(v.messages, (to.messages-from.messages)/seconds), max(v.bytes, (to.bytes-from.bytes)/seconds)
}

func newFleetMeter(size fleetSize) *fleetMeter {
	return &fleetMeter{size: size, first: map[*machine]volume{}, last: map[*machine]volume{}}
}

func (m *fleetMeter) begin(name string, c *cluster) {
	m.running, m.sampled = &fleetPhase{name: name, began: time.Now(), cpuBefore: cpuTime()}, time.Now()
	for _, each := range c.machines() {
		m.first[each], m.last[each] = volumeOf(each), volumeOf(each)
	}
}

func (m *fleetMeter) sample(c *cluster) {
	p := m.running
	if p == nil {
		return
	}
	for role, machines := range c.byRole() {
		p.mean[role] = volume{}
		for _, each := range machines {
			total := volumeOf(each)
			p.mean[role].raise(m.first[each], total, time.Since(p.began))
			p.peak[role].raise(m.last[each], total, time.Since(m.sampled))
			m.last[each] = total
		}
	}
	m.sampled = time.Now()
}

func (m *fleetMeter) end() (summary string) {
	p := m.running
	m.phases, m.running = append(m.phases, p), nil
	return fmt.Sprintf("%d machines, %s: %v of virtual time, %v of CPU", m.size.machines, p.name,
		time.Since(p.began).Round(time.Second), (cpuTime() - p.cpuBefore).Round(100*time.Millisecond))
}

// weigh stops the cluster, role by role. All daemons share one heap, so the memory of a process is the live heap and the
// stacks that its end frees. That leaves out RocksDB and etcd, whose models outlast a process. Both ends of a connection
// count for the role that is stopped first: the routers, and then the stores.
func (m *fleetMeter) weigh(c *cluster, leader *machine) {
	groups := c.byRole()
	groups[0] = []*machine{leader}
	before := liveBytes()
	for role := len(groups) - 1; role >= 0; role-- {
		c.kill(groups[role])
		time.Sleep(2 * time.Second) // in virtual time, until the peers have closed their ends
		after := liveBytes()
		m.memory[role], before = (before-after)/float64(len(groups[role])), after
	}
}

func liveBytes() float64 {
	synctest.Wait()
	runtime.GC()
	runtime.GC() // A sync.Pool keeps its content for one collection.
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc + stats.StackInuse)
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // cannot fail with these arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// fleetTable shows runs of different sizes side by side.
func fleetTable(runs []*fleetMeter) string {
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	row := func(first, second string, cells func(*fleetMeter) string) {
		fmt.Fprint(table, first, "\t", second)
		for _, run := range runs {
			fmt.Fprint(table, "\t", cells(run))
		}
		fmt.Fprintln(table)
	}
	row("", "the busiest", func(m *fleetMeter) string {
		return fmt.Sprintf("%d machines: messages/s (peak)\tKiB/s (peak)", m.size.machines)
	})
	for i, phase := range runs[0].phases {
		for role, name := range fleetRoles {
			row(phase.name, name, func(m *fleetMeter) string {
				mean, peak := m.phases[i].mean[role], m.phases[i].peak[role]
				return fmt.Sprintf("%.0f (%.0f)\t%.0f (%.0f)", mean.messages, peak.messages, mean.bytes/1024, peak.bytes/1024)
			})
		}
	}
	for role, name := range fleetRoles {
		row("memory at rest", name, func(m *fleetMeter) string { return fmt.Sprintf("%.1f MiB\t", m.memory[role]/(1<<20)) })
	}
	_ = table.Flush() // A strings.Builder never fails.
	return text.String()
}
