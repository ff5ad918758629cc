// Package scripts measures EVAL and MULTI on Miruvor and on a replicated Redis, in one run.
package scripts

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Study declares the command `miruload scripts`.
func Study(r *runner.Runner) runner.Study {
	s := &study{Runner: r}
	return runner.Study{
		Name:  "scripts",
		Short: "Measure EVAL and MULTI beside Redis",
		Long: `Starts three stores with two routers, and a Redis with two replicas. Measures a
rate limiter in Lua, on many keys and on one, and a MULTI of two writes. Fails if
a call fails or an increment is lost.`,
		Flags: func(f *runner.Flags) {
			f.StringVar(&s.Redis, "redis", "redis-server", "`program` of Redis")
			runner.Number(f, &s.Callers, "callers", 64, "connections, each with one call at a time")
			runner.Number(f, &s.Window, "duration", 10*time.Second, "time of each of the nine measurements")
		},
		Run:    s.introduce,
		Tables: []runner.Table{{Name: "calls", Measure: s.calls}},
	}
}

type study struct {
	*runner.Runner
	Redis   string
	Callers int
}

// system is a running cluster under test, with the addresses that the benchmark's clients connect to.
type system struct {
	name    string
	cluster *cluster.Cluster
	addrs   []string
	wait    bool // If "wait" is true, the client sends WAIT 1 after each call, so that Redis waits for one replica.
}

func (s system) String() string { return s.name }

func (s *study) introduce(context.Context) (*result.Study, error) {
	return &result.Study{Title: "Scripts and transactions", Intro: []string{fmt.Sprintf(
		"%d connections with one call at a time, for %v each. Both systems have three replicas. Miruvor has its defaults; "+
			"Redis has appendfsync everysec and gets WAIT 1 in the same round trip. No call failed, and the counters add up to the calls.", s.Callers, s.Window)}}, nil
}

// The method "calls" measures the rate, latency and CPU cost of each workload. It compares three systems: Miruvor
// with one router, Miruvor with two routers, and Redis.
func (s *study) calls(ctx context.Context) (result.Table, error) {
	table := result.Table{Title: "Calls", Numbers: 2}
	ours, theirs, err := s.StartBesideRedis(ctx, s.Redis)
	if err != nil {
		return table, err
	}
	second, err := ours.AddRouter(ctx, s.BinDir)
	if err != nil {
		return table, err
	}
	routers := append(ours.Endpoints("miruvor-redis"), second.Redis)
	systems := []system{
		{"Miruvor", ours, routers[:1], false},
		{"Miruvor, 2 routers", ours, routers, false},
		{"Redis, WAIT 1", theirs, theirs.Endpoints("redis"), true},
	}
	cpu := runner.CPU.As("server CPU per call")
	cpu.Format = runner.FormatLatency
	for _, w := range workloads {
		for _, on := range systems {
			s.Say("%s: %s", w.name, on.name)
			l, err := measure(ctx, on, w, s.Callers, s.Window)
			if err != nil {
				return table, fmt.Errorf("%s on %s: %w", w.name, on.name, err)
			}
			runner.AddRow(&table, runner.Text("workload", w.name), runner.Text("system", on.name),
				l.Cell(runner.Rate), l.Cell(runner.P50), l.Cell(runner.P99), l.Cell(cpu))
		}
	}
	return table, nil
}

// Limiter measures the servers' CPU time for one call of the Lua script RateLimiter. Each call picks one of many keys
// at random. Limiter returns the raw results for Miruvor with one router, and for Redis. It writes no report.
func Limiter(ctx context.Context, r *runner.Runner, redisProgram string, callers int) (ours, theirs *result.Cell, _ error) {
	miruvor, peer, err := r.StartBesideRedis(ctx, redisProgram)
	if err != nil {
		return nil, nil, err
	}
	defer peer.Stop()
	defer miruvor.Stop()
	systems := []system{
		{"Miruvor", miruvor, miruvor.Endpoints("miruvor-redis"), false},
		{"Redis, WAIT 1", peer, peer.Endpoints("redis"), true},
	}
	cells := map[*cluster.Cluster]*result.Cell{miruvor: {}, peer: {}}
	err = runner.Rounds(r, systems, func(s system) error {
		l, err := measure(ctx, s, limiterOnManyKeys, callers, r.Window)
		if err != nil {
			return err
		}
		cells[s.cluster].AddCost(l.Samples[0].CPUMicros())
		return nil
	})
	return cells[miruvor], cells[peer], err
}

// workload is one way to increment a counter and set its TTL, such as a script or a MULTI. The TTL is so long that no
// counter expires during the measurement.
type workload struct {
	name string
	keys int
	call func(ctx context.Context, p redis.Pipeliner, key string)
}

var limiterOnManyKeys = workload{"rate limiter, 10,000 keys", 10_000, limit}

var workloads = []workload{
	limiterOnManyKeys,
	{"rate limiter, one key", 1, limit},
	{"MULTI of two writes", 10_000, multi},
}

const windowMs = 24 * 3600 * 1000

// RateLimiter is a script that increments the counter under its key. The script's argument is the TTL in ms that a
// new counter gets.
var RateLimiter = redis.NewScript(`
local count = redis.call('INCR', KEYS[1])
if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
return {count, redis.call('PTTL', KEYS[1])}`)

func limit(ctx context.Context, p redis.Pipeliner, key string) {
	RateLimiter.EvalSha(ctx, p, []string{key}, windowMs)
}

func multi(ctx context.Context, p redis.Pipeliner, key string) {
	p.Do(ctx, "MULTI")
	p.Do(ctx, "INCR", key)
	p.Do(ctx, "PEXPIRE", key, windowMs)
	p.Do(ctx, "EXEC")
}

// The function "measure" runs a workload without a warm-up. Each request increments one of a fresh set of counters.
// At the end, the counters must add up to the number of requests, or the function returns an error.
func measure(ctx context.Context, s system, w workload, callers int, window time.Duration) (*runner.Load, error) {
	keys, prefix := make([]string, w.keys), rand.Uint32()
	for i := range keys {
		keys[i] = fmt.Sprintf("%08x:%07d", prefix, i)
	}
	clients := make([]*redis.Client, callers)
	for i := range clients {
		clients[i] = redis.NewClient(runner.RedisOptions(s.addrs[i%len(s.addrs)], 1))
		defer clients[i].Close()
		if err := RateLimiter.Load(ctx, clients[i]).Err(); err != nil {
			return nil, err
		}
	}
	l := &runner.Load{Cluster: s.cluster, Callers: callers, Call: func(ctx context.Context, caller int) error {
		p := clients[caller].Pipeline()
		w.call(ctx, p, keys[rand.N(len(keys))])
		if s.wait {
			p.Do(ctx, "WAIT", 1, 0)
		}
		_, err := p.Exec(ctx)
		return err
	}}
	if err := l.Record(func() (runner.Sample, error) { return l.Run(ctx, window) }); err != nil {
		return nil, err
	}
	return l, runner.CheckSum(ctx, clients[0], keys, l.Samples[0].Calls)
}
