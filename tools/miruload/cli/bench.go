package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/bench"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

type benchFlags struct {
	bench   bench.Config
	dir     string
	require bool
}

func newBench() *cobra.Command {
	var f benchFlags
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Compare Miruvor with etcd and Redis on this machine",
		Long: `Starts clusters of three replicas one after another, puts the same loads on
each, and writes a report. It needs the binaries of make build beside it, and
leaves out peers whose servers it does not find.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.bench.Out = cmd.ErrOrStderr()
			return f.run(cmd.Context(), cmd.OutOrStdout())
		},
	}
	f.add(cmd.Flags())
	return cmd
}

func (f *benchFlags) add(s *pflag.FlagSet) {
	c := &f.bench
	s.StringVar(&f.dir, "dir", "bench", "`directory` that the report is written to")
	s.StringVar(&c.BinDir, "bin-dir", "", "`directory` of miructl and the daemons (default that of miruload)")
	s.StringVar(&c.Beside, "beside", "", "`directory` of another build of Miruvor, measured as the peer \"base\"")
	s.StringVar(&c.Etcd, "etcd", "etcd", "etcd's server `binary`")
	s.StringVar(&c.Redis, "redis", "redis-server", "Redis's server `binary`")
	s.StringSliceVar(&c.Only, "only", nil, "measure only these: "+strings.Join(bench.ContenderNames(), ", "))
	s.DurationVar(&c.Budget, "budget", 15*time.Minute, "time limit of the whole benchmark")
	s.IntVar(&c.Rounds, "rounds", 0, "how often each load is measured (default 3, or 1 if the budget is below 5 minutes)")
	s.Uint64Var(&c.Keys, "keys", 100_000, "number of keys to preload")
	s.IntVar(&c.KeyBytes, "key-size", 16, "`bytes` of a key")
	s.IntVar(&c.ValueBytes, "value-size", 100, "`bytes` of a value")
	s.BoolVar(&f.require, "require", false, "end with exit code 6 if a target was missed")
}

func (f *benchFlags) run(ctx context.Context, out io.Writer) error {
	binDir, err := orOwnDir(f.bench.BinDir)
	if err != nil {
		return err
	}
	f.bench.BinDir = binDir
	b, err := bench.Run(ctx, f.bench)
	if err != nil {
		return err
	}
	if err := f.write(b, out); err != nil {
		return err
	}
	missed := 0
	for _, v := range b.Verdicts {
		if !v.Met {
			missed++
		}
	}
	if f.require && missed > 0 {
		return runner.CheckError{Err: fmt.Errorf("%d of %s missed", missed, plural.Of(len(b.Verdicts), "target"))}
	}
	return nil
}

func (f *benchFlags) write(b *result.Bench, out io.Writer) error {
	if err := os.MkdirAll(f.dir, 0o755); err != nil {
		return err
	}
	files := filepath.Join(f.dir, "report")
	if err := result.WriteFile(files+".json", b); err != nil {
		return err
	}
	if err := writeReport(files+".md", b, report.Markdown); err != nil {
		return err
	}
	if err := writeReport(files+".html", b, report.BenchHTML); err != nil {
		return err
	}
	report.Bench(out, b)
	return wroteReports(out, files)
}

func wroteReports(out io.Writer, files string) error {
	_, err := fmt.Fprintf(out, "\nThe whole report: %s.html, %s.md, %s.json\n", files, files, files)
	return err
}

func writeReport[T any](path string, figures T, how func(io.Writer, T) error) error {
	var text bytes.Buffer
	if err := how(&text, figures); err != nil {
		return err
	}
	return os.WriteFile(path, text.Bytes(), 0o644)
}
