package transactions

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/tools/internal/scrape"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// readKeys is the size of the pool from which MGET picks its keys. Only half of these keys exist.
//
// writtenPerCaller is the size of the pool from which MSET picks its keys. Each client has its own pool, so no MSET
// waits for a lock.
const (
	readKeys         = 20_000
	writtenPerCaller = 500
)

var (
	keyCounts = []int{2, 10, 100}
	value     = strings.Repeat("v", 100)
	// toRead holds the list of keys twice in a row, so that a subslice can wrap around from the last key to the first
	// key.
	toRead = slices.Repeat(numbered("read/", readKeys), 2)
)

// multiKey compares atomic MGET and MSET with the same commands on a router that runs them key by key.
func (s *study) multiKey(ctx context.Context) (result.Table, error) {
	if err := s.startRouters(ctx); err != nil {
		return result.Table{}, err
	}
	table := result.Table{
		Title: "MGET and MSET", Numbers: 1,
		Intro: fmt.Sprintf("%d Redis connections, values of %d bytes, no conflicts. Half of the keys of an MGET are absent. "+
			"The last columns compare with a router with --redis-multi-key=per-key.", s.Callers, len(value)),
	}
	atomically, perKey := s.openRedis(s.routers[0]), s.openRedis(s.perKey)
	for i := 0; i < readKeys; i += 1000 {
		if err := perKey.MSet(ctx, withValues(everySecond(toRead[i:i+1000]))...).Err(); err != nil {
			return table, err
		}
	}
	for _, newLoad := range []func(*redis.Client, int) *runner.Load{s.mgetLoad, s.msetLoad} {
		for _, n := range keyCounts {
			whole, parts := newLoad(atomically, n), newLoad(perKey, n)
			parts.Name += ", per key"
			if err := s.Compare(ctx, whole, parts); err != nil {
				return table, err
			}
			runner.AddRow(&table, runner.Text("command", whole.Name), whole.Cell(runner.Rate), whole.Cell(runner.P99), whole.Cell(runner.CPU),
				parts.Cell(runner.CPU.As("CPU with per-key")), whole.Ratio("CPU / per-key", runner.CPU, parts))
		}
	}
	return table, nil
}

func (s *study) mgetLoad(c *redis.Client, n int) *runner.Load {
	return &runner.Load{Name: fmt.Sprintf("MGET of %d keys", n), Cluster: s.ours, Callers: s.Callers, Call: func(ctx context.Context, _ int) error {
		return c.MGet(ctx, toRead[rand.N(readKeys):][:n]...).Err()
	}}
}

func (s *study) msetLoad(c *redis.Client, n int) *runner.Load {
	keys := numbered("written/", s.Callers*writtenPerCaller)
	return &runner.Load{Name: fmt.Sprintf("MSET of %d keys", n), Cluster: s.ours, Callers: s.Callers, Call: func(ctx context.Context, caller int) error {
		return c.MSet(ctx, withValues(keys[caller*writtenPerCaller+rand.N(writtenPerCaller-n):][:n])...).Err()
	}}
}

func everySecond(keys []string) (some []string) {
	for i := 0; i < len(keys); i += 2 {
		some = append(some, keys[i])
	}
	return some
}

func withValues(keys []string) (pairs []any) {
	for _, key := range keys {
		pairs = append(pairs, key, value)
	}
	return pairs
}

// lockedReads counts the MGETs that fall back to taking locks, because their lock-free reads have conflicted with
// writes.
func (s *study) lockedReads(ctx context.Context) (result.Table, error) {
	if err := s.startRouters(ctx); err != nil {
		return result.Table{}, err
	}
	table := result.Table{
		Title: "MGET beside writes", Numbers: 1,
		Intro: "Half of the connections send the same MGETs. The others write single keys of the same set, with a zipfian distribution: " +
			"of ten writes, one is a DEL, and one a SET that expires after 100 ms. Each row is one turn.",
	}
	c := s.openRedis(s.routers[0])
	draw := zipfian(s.Callers, readKeys)
	for _, n := range keyCounts {
		var reads atomic.Int64
		l := s.mgetLoad(c, n)
		mget := l.Call
		l.Call = func(ctx context.Context, caller int) error {
			if caller%2 == 0 {
				return writeOne(ctx, c, toRead[draw(caller)])
			}
			reads.Add(1)
			return mget(ctx, caller)
		}
		s.Say("%s beside writes", l.Name)
		before, err := s.countLockedReads(ctx)
		if err != nil {
			return table, err
		}
		t, err := l.Run(ctx, s.Window)
		if err != nil {
			return table, fmt.Errorf("%s beside writes: %w", l.Name, err)
		}
		after, err := s.countLockedReads(ctx)
		if err != nil {
			return table, err
		}
		mgets, seconds := float64(reads.Load()), t.Took.Seconds()
		runner.AddRow(&table, runner.Text("command", l.Name), runner.Text("per second", report.Count(mgets/seconds)),
			runner.Text("writes per second", report.Count((float64(t.Calls)-mgets)/seconds)),
			runner.Text("took locks", fmt.Sprintf("%.1f %%", 100*(after-before)/mgets)))
	}
	return table, nil
}

func writeOne(ctx context.Context, c *redis.Client, key string) error {
	switch rand.N(10) {
	case 0:
		return c.Del(ctx, key).Err()
	case 1:
		return c.Set(ctx, key, value, 100*time.Millisecond).Err()
	}
	return c.Set(ctx, key, value, 0).Err()
}

func (s *study) countLockedReads(ctx context.Context) (float64, error) {
	page, err := scrape.Read(ctx, s.routers[0].Metrics)
	if err != nil {
		return 0, err
	}
	return page.Count("miruvor_router_transaction_locked_reads_total")
}
