package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/net/address"
	"github.com/miruvor/miruvor/proto/diagpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
	"github.com/miruvor/miruvor/tools/miructl/report"
)

func newClusterReport(e *env) *cobra.Command {
	var config report.Config
	c := &cobra.Command{
		Use:   "report [FILE]",
		Short: "Write an archive for a bug report, without secrets, keys or values",
		Long: `Write a .tar.gz archive for a bug report: the health, settings and recent
operations of the cluster, and the version, flags, metrics and profiles of each
process. It holds addresses, but no secret, key, value or log.

FILE defaults to miruvor-report-TIME.tar.gz, and - is standard output. The command
also works on a broken cluster. Exit code 7: the archive was written, and its
summary.txt says what is missing.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := e.completeReport(cmd, &config); err != nil {
				return err
			}
			return e.writeReport(cmd, cmp.Or(cmp.Or(args...), report.Name(time.Now())+".tar.gz"), config)
		},
	}
	c.Flags().DurationVar(&config.CPUProfile, "profile-time", 5*time.Second, "how long to profile the CPU of each process, up to 30s; 0 skips that")
	c.Flags().StringSliceVar(&config.MetricsAddrs, "metrics-addrs", nil, "`addresses` of the metrics ports of processes that a broken cluster cannot list")
	return c
}

func (e *env) completeReport(cmd *cobra.Command, c *report.Config) (err error) {
	if d := c.CPUProfile; d < 0 || d > diagpb.MaxProfileSeconds*time.Second || d%time.Second != 0 {
		return exit.Misuse(fmt.Errorf("--profile-time %v: choose whole seconds up to %ds, or 0", d, diagpb.MaxProfileSeconds))
	}
	c.MetricsAddrs, err = address.Usable(address.Dial, "--metrics-addrs", c.MetricsAddrs, func(err error) { warnf(cmd, "ignoring %v", err) })
	if err != nil {
		return exit.Misuse(err)
	}
	c.Endpoints, c.TLS = e.Endpoints, e.TLS
	c.ContactTimeout, c.Timeout = min(e.FindTimeout(), e.Timeout), e.Timeout
	c.Progress = func(line string) { cmd.PrintErrln(line) }
	c.Login, err = e.Credentials()
	return err
}

func (e *env) writeReport(cmd *cobra.Command, file string, config report.Config) (err error) {
	view := reportView{File: file}
	switch _, isTerminal := terminalOf(cmd.OutOrStdout()); {
	case file != "-":
		view.Summary, err = writeReportFile(cmd.Context(), file, config)
	case isTerminal:
		return exit.Misuse(errors.New("the archive is not text: redirect standard output, or name a file"))
	default:
		view.Summary, err = report.Write(cmd.Context(), dataOutput(cmd), config)
		cmd.SetOut(cmd.ErrOrStderr())
	}
	if err != nil {
		return err
	}
	if err := e.show(cmd, view, view.show); err != nil {
		return err
	}
	if !view.Complete() {
		return exit.Silent(exit.Incomplete(errors.New("the report is incomplete")))
	}
	return nil
}

// writeReportFile writes the report to a new file. It never overwrites a file, because an earlier report may be the
// only record of a past state of the cluster.
func writeReportFile(ctx context.Context, name string, config report.Config) (report.Summary, error) {
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	switch {
	case errors.Is(err, fs.ErrExist):
		return report.Summary{}, exit.Misuse(fmt.Errorf("%s exists: name a new file", name))
	case err != nil:
		return report.Summary{}, fmt.Errorf("%w: name another file, or - for standard output", err)
	}
	summary, err := report.Write(ctx, file, config)
	if err = cmp.Or(err, file.Close()); err != nil {
		_ = os.Remove(name)
	}
	return summary, err
}

type reportView struct {
	File string `json:"file"`
	report.Summary
}

func (v reportView) show(out io.Writer) {
	v.PrintMissing(out)
	if v.File != "-" {
		fmt.Fprintf(out, "Wrote %s. It holds the cluster's addresses, but no secret, key or value.\n", v.File)
	}
}
