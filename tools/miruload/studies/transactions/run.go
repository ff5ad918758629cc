// Package transactions measures the cost of cross-shard transactions:
//   - compared with single-shard transactions, and with etcd (transfers.go)
//   - on hot keys (hot.go), and with one counter (counter.go)
//   - for the Redis commands MGET and MSET (multikey.go)
//   - with the comparison of a range, and the scan of a snapshot, both beside etcd (ranges.go)
//
// The workloads are measured one after another, and this is repeated several times. Results are compared only within
// one repetition.
package transactions

import (
	"context"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// Study declares the command `miruload transactions`.
func Study(r *runner.Runner) runner.Study {
	s := &study{Runner: r}
	return runner.Study{
		Name:  "transactions",
		Short: "Measure transactions over shards, beside those within a tag and beside etcd",
		Long: `Starts a cluster and an etcd. Measures a transfer within a tag, over two shards
and on etcd; MULTI and scripts on hot keys, by one router and by two; and atomic
MGET and MSET beside those per key; a commit that compares a range, and the scan
of a snapshot, both beside etcd. Fails if a transfer is lost or half applied.`,
		Flags: func(f *runner.Flags) {
			f.StringVar(&s.Etcd, "etcd", "etcd", "`program` of etcd; empty leaves it out")
			runner.Number(f, &s.Callers, "callers", 64, "concurrent clients").AtLeast(2)
			runner.Number(f, &s.HotCallers, "hot-callers", 256, "concurrent clients on hot keys").AtLeast(2)
			runner.Number(f, &s.ScanKeys, "scan-keys", 100_000, "keys in the scan of a snapshot").AtLeast(1)
			runner.Number(f, &s.Window, "window", 2500*time.Millisecond, "time of each measurement")
			runner.Number(f, &s.Rounds, "rounds", 3, "measurements of each load")
		},
		Run: s.setUp,
		Tables: []runner.Table{
			{Name: "transfers", Measure: s.transfers},
			{Name: "ranges", Measure: s.ranges},
			{Name: "snapshots", Measure: s.snapshots},
			{Name: "hot-keys", Measure: s.hotKeys},
			{Name: "counter", Measure: s.counter},
			{Name: "multi-key", Measure: s.multiKey},
			{Name: "locked-reads", Measure: s.lockedReads},
		},
	}
}

// study holds the command-line flags of `miruload transactions`, and the cluster that its measurements share.
type study struct {
	*runner.Runner
	Etcd                string
	Callers, HotCallers int
	ScanKeys            int

	ours *cluster.Cluster
	// routers holds two extra routers for Redis clients, with default flags. perKey is a third, which runs multi-key
	// commands key by key (--redis-multi-key=per-key).
	routers [2]cluster.Router
	perKey  cluster.Router
}

func (s *study) setUp(ctx context.Context) (_ *result.Study, err error) {
	if err := runner.CheckEtcd(s.Etcd); err != nil {
		return nil, err
	}
	if s.ours, err = s.StartMiruvor(ctx); err != nil {
		return nil, err
	}
	return &result.Study{Title: "Transactions over shards", Intro: []string{fmt.Sprintf(
		"Three stores with 16 shards. The loads of a table take turns of %v, for %s. CPU is that of all servers. "+
			"Figures are medians of the rounds, and ratios have the lowest and the highest in brackets.", s.Window, plural.Of(s.Rounds, "round"))}}, nil
}

// startEtcd starts an etcd for one table, and connects to its leader.
func (s *study) startEtcd(ctx context.Context) (*cluster.Cluster, target.KV, error) {
	theirs, err := s.StartEtcd(ctx, s.Etcd)
	if err != nil {
		return nil, nil, err
	}
	kv, err := s.Connect(ctx, "etcd", target.Options{Endpoints: theirs.Endpoints("etcd")[:1]})
	return theirs, kv, err
}

// startRouters starts the extra routers for Redis clients, unless they already run. These routers are not started
// with the cluster, because their idle CPU time would then count in the comparison with etcd.
func (s *study) startRouters(ctx context.Context) (err error) {
	if s.perKey.Redis != "" {
		return nil
	}
	for i := range s.routers {
		if s.routers[i], err = s.ours.AddRouter(ctx, s.BinDir); err != nil {
			return err
		}
	}
	s.perKey, err = s.ours.AddRouter(ctx, s.BinDir, "--redis-multi-key=per-key")
	return err
}
