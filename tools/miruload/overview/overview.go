// Package overview produces the main performance tables and the chart of the manual. It lists the workloads and
// formats their results. Package bench does the measuring.
package overview

import (
	"slices"

	"github.com/miruvor/miruvor/tools/miruload/bench"
)

// system describes a measured system, which gets a row in the tables and a bar in the chart.
type system struct {
	name  string // the system's name in package bench
	label string
	ours  bool
	// If "brief" is true, the system gets only the measurements that the bar chart shows: puts and gets at one level
	// of concurrency.
	brief bool
}

var systems = []system{
	{name: bench.MiruvorStream, label: "Miruvor, Go client", ours: true},
	{name: bench.MiruvorDisk, label: "Miruvor, Go client, raft.log=disk", ours: true},
	{name: bench.MiruvorUnary, label: "Miruvor, unary gRPC", ours: true, brief: true},
	{name: bench.MiruvorRedis, label: "Miruvor, Redis protocol", ours: true, brief: true},
	{name: bench.EtcdLeader, label: "etcd, at its leader"},
	{name: bench.RedisEverysec, label: "Redis, WAIT 1"},
}

var (
	works   = []string{bench.Put, bench.Get}
	callers = []int{1, bench.Few, bench.Many}
)

const (
	chartCallers = bench.Many
	ycsbCallers  = bench.Few
	scans        = "ycsb-e"
)

var ycsb = []struct{ mix, label string }{
	{"ycsb-a", "A: 50 % updates"},
	{"ycsb-b", "B: 5 % updates"},
	{"ycsb-c", "C: only reads"},
	{"ycsb-d", "D: reads of new keys"},
	{scans, "E: short scans"},
	{"ycsb-f", "F: read-modify-write"},
}

// ChartLoads returns the few measurements that are needed to draw the manual's bar chart. They are puts and gets,
// each measured with one client and with chartCallers concurrent clients.
func ChartLoads() []bench.Load {
	return slices.DeleteFunc(Loads(), func(l bench.Load) bool {
		return (l.Callers != chartCallers && l.Callers != 1) || !slices.Contains(works, l.Work)
	})
}

// Loads lists the workloads to measure, in order. Several workloads share a cluster, so the YCSB workloads must come
// last. They insert extra keys, which would distort a later measurement of puts or gets.
func Loads() (loads []bench.Load) {
	for _, s := range systems {
		for _, work := range works {
			for _, n := range callers {
				if !s.brief || n == chartCallers {
					loads = append(loads, bench.Load{System: s.name, Work: work, Callers: n})
				}
			}
		}
	}
	for _, s := range systems {
		for _, y := range ycsb {
			if !s.brief && (s.name != bench.RedisEverysec || y.mix != scans) {
				loads = append(loads, bench.Load{System: s.name, Work: y.mix, Callers: ycsbCallers})
			}
		}
	}
	return loads
}
