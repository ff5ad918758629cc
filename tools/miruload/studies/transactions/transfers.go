package transactions

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

const pairsPerCaller = 16

// A pair holds the keys of two bank accounts, between which the benchmark's transactions move money. Only one
// goroutine writes to a pair, so it knows both balances without reading them.
type pair struct {
	from, to []byte
	moved    int64
}

// The method "transfers" measures a transaction that updates two keys. It compares these cases:
//   - Both keys have the same hash tag, so they are in one shard.
//   - The keys are in two shards.
//   - The transaction runs on etcd.
func (s *study) transfers(ctx context.Context) (table result.Table, _ error) {
	kv, err := s.ConnectGo(ctx, s.ours)
	if err != nil {
		return table, err
	}
	tagged := transferLoad("within a tag", s.ours, kv, s.Callers, withinTag)

	// Start a second cluster, in which transactions do not wait for disk syncs (txn.sync=off). It needs
	// wal.sync=interval, because wal.sync=always would sync every write anyway.
	weak, err := s.StartSmall(ctx, cluster.Layout{WALSync: "interval"})
	if err != nil {
		return table, err
	}
	if err := weak.Set(ctx, "txn.sync", "off"); err != nil {
		return table, err
	}
	time.Sleep(settingTakes) // There is nothing to poll: stores do not report that they have applied a setting.
	weakKV, err := s.ConnectGo(ctx, weak)
	if err != nil {
		return table, err
	}
	loads := []*runner.Load{
		tagged, Transfers("over two shards", s.ours, kv, s.Callers),
		Transfers("over two shards, wal.sync=interval and txn.sync off", weak, weakKV, s.Callers),
	}

	var etcd *runner.Load
	if s.Etcd != "" {
		theirs, kv, err := s.startEtcd(ctx)
		if err != nil {
			return table, err
		}
		etcd = Transfers("etcd", theirs, kv, s.Callers)
		loads = append(loads, etcd)
	}
	if err := s.Compare(ctx, loads...); err != nil {
		return table, err
	}
	table = result.Table{
		Title: "Transfers without conflicts", Numbers: 1,
		Intro: fmt.Sprintf("%d callers of a Go client. A transfer is one Txn that compares the values of two keys and replaces both. "+
			"etcd's client talks to its leader.", s.Callers),
	}
	for _, l := range loads {
		runner.AddRow(&table, runner.Text("transfer", l.Name), l.Cell(runner.Rate), l.Cell(runner.P99), l.Cell(runner.CPU),
			l.Ratio("CPU / within a tag", runner.CPU, tagged), l.Ratio("CPU / etcd", runner.CPU, etcd))
	}
	return table, nil
}

func withinTag(name string) pair {
	return pair{from: []byte("{" + name + "}/0"), to: []byte("{" + name + "}/1")}
}

// overShards returns one key from each half of the hash space, so that the two are in different shards.
func overShards(name string) pair {
	p := pair{from: []byte(name + "/0")}
	for n := 1; p.to == nil || partition.Of(p.from)>>31 == partition.Of(p.to)>>31; n++ {
		p.to = fmt.Appendf(nil, "%s/%d", name, n)
	}
	return p
}

// Transfers returns a workload of conflict-free transactions. Each transaction moves money between two keys in
// different shards. The workload fails if the cluster loses a transaction.
func Transfers(name string, on *cluster.Cluster, kv target.KV, callers int) *runner.Load {
	return transferLoad(name, on, kv, callers, overShards)
}

func transferLoad(name string, on *cluster.Cluster, kv target.KV, callers int, newPair func(string) pair) *runner.Load {
	pairs, prefix := make([][pairsPerCaller]pair, callers), rand.Uint32()
	for caller := range pairs {
		for i := range pairsPerCaller {
			pairs[caller][i] = newPair(fmt.Sprintf("%08x/%d/%d", prefix, caller, i))
		}
	}
	l := &runner.Load{Name: name, Cluster: on, Callers: callers}
	l.Prepare = func(ctx context.Context) error {
		if len(l.Samples) > 0 {
			return nil
		}
		return openAccounts(ctx, kv, pairs)
	}
	l.Call = func(ctx context.Context, caller int) error {
		return pairs[caller][rand.N(pairsPerCaller)].transfer(ctx, kv.(target.Transactor))
	}
	return l
}

func openAccounts(ctx context.Context, kv target.KV, pairs [][pairsPerCaller]pair) error {
	var group errgroup.Group
	for _, ofCaller := range pairs {
		group.Go(func() error {
			for _, p := range ofCaller {
				for _, key := range [][]byte{p.from, p.to} {
					if err := kv.Put(ctx, key, number(0)); err != nil {
						return err
					}
				}
			}
			return nil
		})
	}
	return group.Wait()
}

func (p *pair) transfer(ctx context.Context, kv target.Transactor) error {
	swapped, err := kv.Swap(ctx,
		target.Change{Key: p.from, Old: number(-p.moved), New: number(-p.moved - 1)},
		target.Change{Key: p.to, Old: number(p.moved), New: number(p.moved + 1)})
	if err == nil && !swapped {
		return fmt.Errorf("safety violation: %s and %s do not show the %d transfers that were acknowledged", p.from, p.to, p.moved)
	}
	p.moved++
	return err
}

func number(n int64) []byte { return strconv.AppendInt(nil, n, 10) }

// settingTakes is how long a changed setting may take to reach all stores. A store gets new settings when it sends
// its periodic report to the placement driver, so this time must exceed the interval of those reports.
const settingTakes = 1200 * time.Millisecond
