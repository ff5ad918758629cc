// Package resp measures the performance of Redis commands. It compares:
//   - Miruvor with Kvrocks and Valkey (peers.go)
//   - a separate router with a router inside a store's process (combined.go)
//   - different values of Miruvor's settings (settings.go)
//
// The commands are in work.go, and the clusters in server.go. Each table of the report gets its own clusters. They
// are measured one after another, and this is repeated several times. Results are compared only within one
// repetition.
package resp

import (
	"context"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Study declares the command `miruload redis`.
func Study(r *runner.Runner) runner.Study {
	s := &study{Runner: r}
	return runner.Study{
		Name:  "redis",
		Short: "Measure Redis commands beside Kvrocks and Valkey, and what three settings cost",
		Long: `Measures Redis commands of many connections, in pipelines and of one client,
beside Kvrocks and Valkey with two replicas each: first with wal.sync=interval,
then while all three sync each write. A peer that is not installed is skipped;
conda-forge has both. Then measures a router in the process of a leader with
leases, and the effect of --timer-slack=0, of --reads-lease, and of
--wal-sync=always beside interval.`,
		Flags: func(f *runner.Flags) {
			f.StringVar(&s.Kvrocks, "kvrocks", "kvrocks", "`program` of Kvrocks")
			f.StringVar(&s.Valkey, "valkey", "valkey-server", "`program` of Valkey")
			runner.Number(f, &s.Callers, "callers", 64, "connections, each with one call at a time")
			runner.Number(f, &s.Keys, "keys", 100_000, "keys that the commands choose from")
			runner.Number(f, &s.Window, "window", 3*time.Second, "time of each measurement")
			runner.Number(f, &s.Rounds, "rounds", 3, "measurements of each load")
		},
		Run: s.introduce,
		Tables: []runner.Table{
			{Name: "peers", Measure: s.peers},
			{Name: "synced-peers", Measure: s.syncedPeers},
			{Name: "combined", Measure: s.combined},
			{Name: "timer-slack", Measure: s.timerSlack},
			{Name: "leases", Measure: s.leases},
			{Name: "wal-sync", Measure: s.walSync},
		},
	}
}

type study struct {
	*runner.Runner
	Kvrocks, Valkey string
	Callers, Keys   int
}

func (s *study) introduce(context.Context) (*result.Study, error) {
	return &result.Study{Title: "Redis commands", Intro: []string{fmt.Sprintf(
		"Three stores with %d shards, and one router. Unless a row says otherwise, %s make one call at a time, on %s keys with values of %d bytes. "+
			"The loads of a row take turns of %v, for %s. CPU is that of all servers for one command. "+
			"Figures are medians of the rounds, and ratios have the lowest and the highest in brackets.",
		runner.Shards, plural.Of(s.Callers, "connection"), report.Count(float64(s.Keys)), valueBytes, s.Window, plural.Of(s.Rounds, "round"))}}, nil
}
