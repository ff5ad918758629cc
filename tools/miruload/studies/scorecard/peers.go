package scorecard

import (
	"context"
	"slices"

	"github.com/miruvor/miruvor/tools/miruload/bench"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// comparison is a workload that is measured on Miruvor and on other systems, such as etcd. The report gets a row for
// each system listed in "peers".
type comparison struct {
	name, text string
	system     string
	work       string
	callers    int
	peers      []string
	quantity   quantity
	target     float64
}

// comparisons lists the workloads on which Miruvor is compared with other systems. All clients of etcd connect to
// etcd's leader, which is the cheapest setup for etcd. Oxia is measured both without and with batching.
func comparisons() []comparison {
	const stream, unary, put, get, many = bench.MiruvorStream, bench.MiruvorUnary, bench.Put, bench.Get, bench.Many
	etcd, redis, oxia := []string{bench.EtcdLeader}, []string{bench.RedisEverysec}, []string{bench.OxiaUnbatched, bench.Oxia}
	return []comparison{
		{"put", "put, Go client, 256 callers", stream, put, many, etcd, cpu, 0.1},
		{"put-disk", "put, Go client, raft.log=disk, 256 callers", bench.MiruvorDisk, put, many, etcd, cpu, 0.14},
		{"get", "get, Go client, 256 callers", stream, get, many, etcd, cpu, 0.12},
		{"unary", "put, unary gRPC, 256 callers", unary, put, many, etcd, cpu, 0.25},
		{"unary", "get, unary gRPC, 256 callers", unary, get, many, etcd, cpu, 0.45},
		{"redis-put", "put, Redis protocol, 256 connections", bench.MiruvorRedis, put, many, redis, cpu, 1.2},
		{"redis-get", "get, Redis protocol, 256 connections", bench.MiruvorRedis, get, many, redis, cpu, 2.2},
		{"oxia", "put, Go client, 256 callers", stream, put, many, oxia, cpu, 0},
		{"oxia", "get, Go client, 256 callers", stream, get, many, oxia, cpu, 0},
		{"memory", "resident memory of all servers", stream, put, many, etcd, resident, 1.2},
		{"memory", "the same with the logs on tmpfs", stream, put, many, etcd, withLogs, 0},
		{"lone", "put, Go client, 1 caller", stream, put, 1, etcd, cpu, 0},
	}
}

// The method "peers" compares Miruvor with etcd, Redis and Oxia. It runs only the workloads that the user has
// selected. Call it before all other measurements, because it replaces the report's rows instead of appending to
// them.
func (r *run) peers(ctx context.Context) error {
	selected := slices.DeleteFunc(comparisons(), func(c comparison) bool { return !r.Only.Has(c.name) })
	if len(selected) == 0 {
		return nil
	}
	var loads []bench.Load
	for _, c := range selected {
		for _, system := range append([]string{c.system}, c.peers...) {
			if l := (bench.Load{System: system, Work: c.work, Callers: c.callers}); !slices.Contains(loads, l) {
				loads = append(loads, l)
			}
		}
	}
	_, err := bench.Run(ctx, bench.Config{
		BinDir: r.BinDir, Etcd: r.Etcd, Redis: r.Redis, Oxia: r.Oxia,
		Loads: loads, Rounds: r.Rounds, Window: r.Window, Keys: r.Keys, Out: r.Out,
		Save: func(b *result.Bench) error {
			r.rows, r.notes = rowsOf(selected, b), slices.Clone(b.Notes)
			return r.Save(r.table())
		},
	})
	return err
}

func rowsOf(all []comparison, b *result.Bench) (rows []row) {
	for _, c := range all {
		ours, _ := b.Cell(c.system, c.work, c.callers)
		for _, peer := range c.peers {
			theirs, _ := b.Cell(peer, c.work, c.callers)
			if peer == bench.RedisEverysec && c.work == bench.Get {
				peer = "Redis GET"
			}
			rows = append(rows, row{name: c.name, work: c.text, against: peer, target: c.target}.compare(c.quantity, ours, theirs))
		}
	}
	return rows
}
