package bench

import "github.com/miruvor/miruvor/tools/miruload/result"

// goal is a performance target of Miruvor, relative to another system (the peer). The goals assume that nothing else
// runs on the machine.
type goal struct {
	text    string
	system  string
	work    string
	callers int
	metric  result.Metric

	peer string
	// The field "than" is the metric of the competing system. It can differ from Miruvor's metric: for example,
	// Miruvor's p99 latency may be compared with etcd's p50.
	than   result.Metric
	factor float64 // the goal for the ratio of Miruvor's result to the other system's result
	// If "least" is true, Miruvor's result divided by the other system's must be at least "factor". Otherwise it must
	// be at most "factor".
	least bool
}

func goals() []goal {
	cpu, ops := result.CPUPerOp, result.OpsPerSecond
	return []goal{
		{"put, 256 callers: server CPU per operation, at most 1/6 of etcd's", MiruvorStream, Put, Many, cpu, Etcd, cpu, 1.0 / 6, false},
		{"put, 256 callers: throughput, at least 5 times etcd's", MiruvorStream, Put, Many, ops, Etcd, ops, 5, true},
		{"put, 256 callers: p99, below etcd's p50", MiruvorStream, Put, Many, result.P99, Etcd, result.P50, 1, false},
		{"put, unary gRPC, 64 callers: server CPU per operation, at most 1/3 of etcd's", MiruvorUnary, Put, Few, cpu, Etcd, cpu, 1.0 / 3, false},
		{"put, unary gRPC, 64 callers: throughput, at least 3 times etcd's", MiruvorUnary, Put, Few, ops, Etcd, ops, 3, true},
		{"linearizable get, 64 callers: server CPU per operation, at most 1/5 of etcd's", MiruvorStream, Get, Few, cpu, Etcd, cpu, 1.0 / 5, false},
		{"linearizable get, 256 callers: server CPU per operation, at most 1/5 of etcd's", MiruvorStream, Get, Many, cpu, Etcd, cpu, 1.0 / 5, false},
		{"get under leases, 256 callers: server CPU per operation, at most 1/8 of etcd's", MiruvorLease, Get, Many, cpu, Etcd, cpu, 1.0 / 8, false},
		{"put, log synced to disk, 256 callers: server CPU per operation, at most 1/4 of etcd's", MiruvorDisk, Put, Many, cpu, Etcd, cpu, 1.0 / 4, false},
		{
			"Redis protocol SET, 256 connections: server CPU per operation, at most that of Redis SET+WAIT 1, everysec",
			MiruvorRedis, Put, Many, cpu, RedisEverysec, cpu, 1, false,
		},
		{
			"Redis protocol SET, 256 connections: server CPU per operation, at most 2/3 of Redis SET+WAIT 1, always",
			MiruvorRedis, Put, Many, cpu, RedisAlways, cpu, 1 / 1.5, false,
		},
	}
}

// judge compares the results with the performance goals. It skips a goal unless both Miruvor and the other system
// were measured for it.
func judge(b *result.Bench) []result.Verdict {
	var all []result.Verdict
	for _, g := range goals() {
		own, ok := b.Cell(g.system, g.work, g.callers)
		peer, okPeer := b.Cell(g.peer, g.work, g.callers)
		if !ok || !okPeer {
			continue
		}
		v := result.Verdict{
			Target: g.text, Factor: g.factor, AtLeast: g.least,
			Ratio: own.Ratio(g.metric, peer, g.than),
		}
		if kindest, ok := b.Cell(EtcdLeader, g.work, g.callers); ok && g.peer == Etcd {
			v.Kindest = own.Ratio(g.metric, kindest, g.than)
		}
		v.Met = v.Ratio.Median > 0 && v.Ratio.Median <= g.factor // a ratio of 0 means "not measured"
		if g.least {
			v.Met = v.Ratio.Median >= g.factor
		}
		all = append(all, v)
	}
	return all
}
