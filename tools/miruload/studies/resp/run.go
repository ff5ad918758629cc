// Package resp measures commands of the Redis protocol: beside Kvrocks and Valkey (peers.go), and with
// and without a setting (settings.go). The commands are in work.go, and the clusters in server.go.
//
// Each table starts its own clusters. The loads of a row take turns, and ratios are taken within a round.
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

// Config describes a run.
type Config struct {
	*runner.Runner
	Kvrocks, Valkey string // programs; a peer whose program is missing is skipped
	Callers         int    // of all rows but those of one client
	Keys            int
	Window          time.Duration // of each measurement
	Rounds          int
	Only            runner.Only // names of tables
}

// Tables names what Run measures, in its order.
var Tables = []string{"peers", "synced-peers", "timer-slack", "leases", "wal-sync"}

// Validate refuses what Run cannot measure.
func (c Config) Validate() error {
	if min(c.Callers, c.Keys, c.Rounds) < 1 || c.Window <= 0 {
		return fmt.Errorf("--callers is %d, --keys %d, --rounds %d and --window %v: give positive values", c.Callers, c.Keys, c.Rounds, c.Window)
	}
	return c.Only.Check(Tables)
}

// Run measures each table. After an error it returns the tables that were complete.
func Run(ctx context.Context, c Config) (*result.Study, error) {
	s := &result.Study{Title: "Redis commands", Intro: []string{fmt.Sprintf(
		"Three stores with %d shards, and one router. Unless a row says otherwise, %s make one call at a time, on %s keys with values of %d bytes. "+
			"The loads of a row take turns of %v, for %s. CPU is that of all servers for one command. "+
			"Figures are medians of the rounds, and ratios have the lowest and the highest in brackets.",
		runner.Shards, plural.Of(c.Callers, "connection"), report.Count(float64(c.Keys)), valueBytes, c.Window, plural.Of(c.Rounds, "round"))}}
	return c.Only.AddTables(ctx, s, Tables, c.peers, c.syncedPeers, c.timerSlack, c.leases, c.walSync)
}
