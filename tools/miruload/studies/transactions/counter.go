package transactions

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// counter measures transactions that all increment the same counters.
func (s *study) counter(ctx context.Context) (table result.Table, _ error) {
	if err := s.startRouters(ctx); err != nil {
		return table, err
	}
	credentials, err := s.ours.TLS().Client()
	if err != nil {
		return table, err
	}
	var clients []target.Counter
	for _, r := range s.routers {
		kv, err := s.Connect(ctx, "miruvor", target.Options{Endpoints: []string{r.GRPC}, Credentials: credentials})
		if err != nil {
			return table, err
		}
		clients = append(clients, kv.(target.Counter))
	}
	table = result.Table{
		Title: "A busy counter", Numbers: 2,
		Intro: "Each transaction of a Go client puts a new key and increments a counter, which all share. " +
			"The keys have no tag, or all the same one. Two counters lie in different shards, so one of them is locked in turn.",
	}
	for _, row := range []struct{ callers, routers int }{{1, 1}, {s.Callers / 2, 1}, {s.Callers, 1}, {s.Callers, 2}} {
		name, through := fmt.Sprintf("%08x", rand.Uint32()), clients[:row.routers]
		pair := overShards(name + "/two")
		spread := s.newCounting(name+"/one/", row.callers, through, []byte(name+"/count"))
		tagged := s.newCounting("{"+name+"}/", row.callers, through, []byte("{"+name+"}count"))
		two := s.newCounting(name+"/new/", row.callers, through, pair.from, pair.to)
		apart := &runner.Load{Name: name + "/apart/", Cluster: s.ours, Callers: row.callers, Call: func(ctx context.Context, caller int) error {
			key := fmt.Appendf(nil, "%s/apart/%x", name, rand.Uint64())
			return through[caller%len(through)].PutAndCount(ctx, key, key, append(key, "/count"...))
		}}
		if err := s.Compare(ctx, &spread.Load, &tagged.Load, &two.Load, apart); err != nil {
			return table, err
		}
		runner.AddRow(&table, runner.Text("callers", strconv.Itoa(row.callers)), runner.Text("routers", strconv.Itoa(row.routers)),
			spread.Cell(runner.Rate), spread.Cell(runner.P99), spread.Ratio("rate / one tag", runner.Rate, &tagged.Load),
			spread.Ratio("rate / a counter each", runner.Rate, apart), two.Ratio("two counters / one", runner.Rate, &spread.Load),
			runner.Text("failed", fmt.Sprint(spread.failed.Load()+tagged.failed.Load()+two.failed.Load())))
	}
	return table, nil
}

// counting is a load whose counters must show each of its commits once.
type counting struct {
	runner.Load
	begun, failed, unknown atomic.Int64 // the failed calls include those with an unknown outcome
}

func (s *study) newCounting(prefix string, callers int, clients []target.Counter, counters ...[]byte) *counting {
	c := &counting{Load: runner.Load{Name: prefix, Cluster: s.ours, Callers: callers}}
	c.Call = func(ctx context.Context, caller int) error {
		key := strconv.AppendInt([]byte(prefix), c.begun.Add(1), 10)
		switch err := clients[caller%len(clients)].PutAndCount(ctx, key, key, counters...); {
		case errors.Is(err, client.ErrUnknown):
			c.unknown.Add(1)
		case !errors.Is(err, client.ErrTemporary):
			return err
		}
		c.failed.Add(1)
		return runner.ErrTryAgain
	}
	c.Check = func(ctx context.Context) error {
		for _, counter := range counters {
			value, _, err := clients[0].Get(ctx, counter)
			if err != nil {
				return err
			}
			committed := c.begun.Load() - c.failed.Load()
			if n, _ := strconv.ParseInt(string(value), 10, 64); n < committed || n > committed+c.unknown.Load() {
				return fmt.Errorf("safety violation: %s is %q after %d commits and %d unknown outcomes", counter, value, committed, c.unknown.Load())
			}
		}
		return nil
	}
	return c
}
