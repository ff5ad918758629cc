package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruload/bench"
	"github.com/miruvor/miruvor/tools/miruload/overview"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

type overviewFlags struct {
	bench     bench.Config
	dir       string
	resume    bool
	chartOnly bool
}

func newOverview() *cobra.Command {
	f := overviewFlags{bench: bench.Config{Loads: overview.Loads()}}
	cmd := &cobra.Command{
		Use:   "overview",
		Short: "Measure puts, gets and YCSB A to F beside etcd and Redis",
		Long: `Measures throughput, latency and CPU per operation with 1, 64 and 256 clients and
both settings of raft.log. A round takes about ten minutes. Tables and a chart
are rewritten after each load, and --resume continues from them. The directory
for temporary files (TMPDIR) must be on a disk.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	c, s := &f.bench, cmd.Flags()
	s.StringVar(&f.dir, "dir", "bench", "`directory` that the report is written to")
	s.BoolVar(&f.resume, "resume", false, "keep the results in --dir, and measure only the rounds that they lack")
	s.BoolVar(&f.chartOnly, "chart-only", false, "measure only what the README shows: puts and gets of 1 and of 256 clients")
	s.StringVar(&c.BinDir, "bin-dir", "", "`directory` of miructl and the daemons (default that of miruload)")
	s.StringVar(&c.Etcd, "etcd", "etcd", "etcd's server `binary`")
	s.StringVar(&c.Redis, "redis", "redis-server", "Redis's server `binary`")
	s.IntVar(&c.Rounds, "rounds", 3, "how often each load is measured")
	s.DurationVar(&c.Window, "window", 10*time.Second, "how long each load is measured")
	s.Uint64Var(&c.Keys, "keys", 100_000, "number of keys to preload")
	return cmd
}

func (f *overviewFlags) run(cmd *cobra.Command) (err error) {
	c, files := f.bench, filepath.Join(f.dir, "overview")
	if c.Window <= 0 {
		return errors.New("--window must be positive")
	}
	if c.BinDir, err = orOwnDir(c.BinDir); err != nil {
		return err
	}
	if f.chartOnly {
		c.Loads = overview.ChartLoads()
	}
	if f.resume {
		if c.Earlier, err = result.ReadFile(files + ".json"); err != nil {
			return fmt.Errorf("--resume needs the results of an earlier run: %w", err)
		}
	}
	if err := os.MkdirAll(f.dir, 0o755); err != nil {
		return err
	}
	c.Out = cmd.ErrOrStderr()
	c.Save = func(b *result.Bench) error { return writeOverview(files, b) }
	b, err := bench.Run(cmd.Context(), c)
	if err != nil {
		return err
	}
	if err := errors.Join(c.Save(b), overview.Markdown(cmd.OutOrStdout(), b)); err != nil {
		return err
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "\nThe whole report: %s.md, %s.svg, %s.json\n", files, files, files)
	return err
}

func writeOverview(files string, b *result.Bench) error {
	return errors.Join(
		result.WriteFile(files+".json", b),
		writeReport(files+".md", b, overview.Markdown),
		writeReport(files+".svg", b, overview.SVG),
	)
}
