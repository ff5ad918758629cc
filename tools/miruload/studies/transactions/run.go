// Package transactions measures what transactions over shards cost: beside those within a tag and
// beside etcd (transfers.go), on hot keys (hot.go), and as MGET and MSET (multikey.go).
//
// The loads of a table take turns, and ratios are taken within a round.
package transactions

import (
	"context"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Config describes a run.
type Config struct {
	*runner.Runner
	Etcd string // the program; empty leaves etcd out
	// Callers each make one call at a time. HotCallers do so on hot keys.
	Callers, HotCallers int
	Window              time.Duration // of each measurement
	Rounds              int
	Only                runner.Only // names of tables
}

// Tables names what Run measures, in its order.
var Tables = []string{"transfers", "hot-keys", "multi-key", "locked-reads"}

// study is one run.
type study struct {
	Config
	ours *cluster.Cluster
	// Two routers with default flags, and one with --redis-multi-key=per-key.
	routers [2]cluster.Router
	perKey  cluster.Router
}

// Run starts the clusters, measures each table, and stops them. After an error it returns the
// tables that were complete.
func Run(ctx context.Context, c Config) (*result.Study, error) {
	if c.Callers < 2 || c.HotCallers < 2 || c.Rounds < 1 || c.Window <= 0 {
		return nil, fmt.Errorf("--callers is %d, --hot-callers %d, --rounds %d and --window %v: give at least two callers, and positive values",
			c.Callers, c.HotCallers, c.Rounds, c.Window)
	}
	if err := c.Only.Check(Tables); err != nil {
		return nil, err
	}
	ours, err := c.StartMiruvor(ctx)
	if err != nil {
		return nil, err
	}
	s := &study{Config: c, ours: ours}
	report := &result.Study{Title: "Transactions over shards", Intro: []string{fmt.Sprintf(
		"Three stores with 16 shards. The loads of a table take turns of %v, for %s. CPU is that of all servers. "+
			"Figures are medians of the rounds, and ratios have the lowest and the highest in brackets.", c.Window, plural.Of(c.Rounds, "round"))}}
	return c.Only.AddTables(ctx, report, Tables, s.transfers, s.hotKeys, s.multiKey, s.lockedReads)
}

// startRouters adds the routers for Redis clients, once. They start late, so that their idle CPU time
// does not count in the comparison with etcd.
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
