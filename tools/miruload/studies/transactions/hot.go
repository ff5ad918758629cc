package transactions

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

const hotAccounts = 10_000

var transferScript = redis.NewScript(`
redis.call('DECR', KEYS[1])
return redis.call('INCR', KEYS[2])`)

func transferByScript(ctx context.Context, c *redis.Client, from, to string) error {
	return transferScript.Run(ctx, c, []string{from, to}).Err()
}

func transferByMulti(ctx context.Context, c *redis.Client, from, to string) error {
	p := c.TxPipeline()
	p.Decr(ctx, from)
	p.Incr(ctx, to)
	_, err := p.Exec(ctx)
	return err
}

// hotKeys measures conflicting transfers between accounts. It compares MULTI with scripts, and two routers with one
// router.
func (s *study) hotKeys(ctx context.Context) (table result.Table, _ error) {
	if err := s.startRouters(ctx); err != nil {
		return result.Table{}, err
	}
	clients := []*redis.Client{s.openRedis(s.routers[0]), s.openRedis(s.routers[1])}
	accounts, draw := numbered("hot/", hotAccounts), zipfian(s.HotCallers, hotAccounts)
	newLoad := func(name string, routers int, transfer func(context.Context, *redis.Client, string, string) error) *runner.Load {
		return &runner.Load{Name: name, Cluster: s.ours, Callers: s.HotCallers, Call: func(ctx context.Context, caller int) error {
			from, to := draw(caller), draw(caller)
			for to == from {
				to = draw(caller)
			}
			return markTryAgain(transfer(ctx, clients[caller%routers], accounts[from], accounts[to]))
		}}
	}
	script, multi := newLoad("script, one router", 1, transferByScript), newLoad("MULTI, one router", 1, transferByMulti)
	script2, multi2 := newLoad("script, two routers", 2, transferByScript), newLoad("MULTI, two routers", 2, transferByMulti)
	if err := s.Compare(ctx, script, multi, script2, multi2); err != nil {
		return table, err
	}
	table = result.Table{
		Title: "Transfers on hot keys", Numbers: 1,
		Intro: fmt.Sprintf("%d Redis connections. A transfer is DECR and INCR of two of %s accounts without tags, with a zipfian distribution.",
			s.HotCallers, report.Count(hotAccounts)),
	}
	for _, row := range []struct{ of, script, oneRouter *runner.Load }{
		{script, nil, nil},
		{multi, script, nil},
		{script2, nil, script},
		{multi2, script2, multi},
	} {
		l := row.of
		runner.AddRow(&table, runner.Text("transfer", l.Name), l.Cell(runner.Rate), l.Cell(runner.P99), l.Cell(runner.CPU), l.Refusals(),
			l.Ratio("rate / script", runner.Rate, row.script), l.Ratio("rate / one router", runner.Rate, row.oneRouter))
	}
	return table, runner.CheckSum(ctx, clients[0], accounts, 0)
}

// openRedis returns a Redis client that never retries. Its pool has a connection for each goroutine of the benchmark.
func (s *study) openRedis(r cluster.Router) *redis.Client {
	return s.ConnectRedis(runner.RedisOptions(r.Redis, max(s.Callers, s.HotCallers)))
}

func markTryAgain(err error) error {
	if err != nil && strings.HasPrefix(err.Error(), "TRYAGAIN") {
		return runner.ErrTryAgain
	}
	return err
}

func numbered(prefix string, n int) []string {
	keys := make([]string, n)
	for i := range keys {
		keys[i] = fmt.Sprintf("%s%07d", prefix, i)
	}
	return keys
}

// zipfian returns a function that draws a number in [0, n) with a zipfian distribution. Each goroutine must pass a
// different value in [0, callers) to that function, which selects a private random source.
func zipfian(callers int, n uint64) func(caller int) uint64 {
	shape, _ := workload.NewDistribution("zipfian", n) // fails only for an unknown name
	shapes, sources := make([]workload.Distribution, callers), make([]*rand.Rand, callers)
	for i := range callers {
		shapes[i], sources[i] = shape.Clone(), rand.New(rand.NewPCG(rand.Uint64(), 0))
	}
	return func(caller int) uint64 { return shapes[caller].Next(sources[caller], n) }
}
