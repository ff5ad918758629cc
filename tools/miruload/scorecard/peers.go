package scorecard

import (
	"context"
	"slices"

	"github.com/miruvor/miruvor/tools/miruload/bench"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// comparison is one load on Miruvor and on peers. It makes a row for each peer.
type comparison struct {
	name, text string
	system     string
	work       string
	callers    int
	peers      []string
	quantity   quantity
	target     float64
}

// comparisons show etcd and Oxia twice: with the plainest use of their clients, and with the
// cheapest.
func comparisons() []comparison {
	const stream, put, get, many = bench.MiruvorStream, bench.Put, bench.Get, bench.Many
	etcd, oxia := []string{bench.Etcd, bench.EtcdLeader}, []string{bench.OxiaUnbatched, bench.Oxia}
	redis := []string{bench.RedisEverysec}
	return []comparison{
		{"put", "put, Go client, 256 callers", stream, put, many, etcd, cpu, 0.12},
		{"unary", "put, unary gRPC, 64 callers", bench.MiruvorUnary, put, bench.Few, etcd, cpu, 0.2},
		{"get", "get, Go client, 256 callers", stream, get, many, etcd, cpu, 0.1},
		{"redis-put", "put, Redis protocol, 256 connections", bench.MiruvorRedis, put, many, redis, cpu, 1.5},
		{"redis-get", "get, Redis protocol, 256 connections", bench.MiruvorRedis, get, many, redis, cpu, 2},
		{"oxia", "put, Go client, 256 callers", stream, put, many, oxia, cpu, 0.12},
		{"oxia", "get, Go client, 256 callers", stream, get, many, oxia, cpu, 0.12},
		{"memory", "resident memory of all servers", stream, put, many, etcd[:1], resident, 1},
		{"memory", "the same with the logs on tmpfs", stream, put, many, etcd[:1], withLogs, 1},
		{"lone", "put, Go client, 1 caller", stream, put, 1, etcd[1:], cpu, 0},
	}
}

// peers runs one bench for all selected comparisons. It is the first study.
func (r *run) peers(ctx context.Context) error {
	selected := slices.DeleteFunc(comparisons(), func(c comparison) bool { return !r.selected(c.name) })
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
		AfterRound: func(b *result.Bench) error {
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
