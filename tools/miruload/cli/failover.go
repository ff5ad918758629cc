package cli

import (
	"context"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruload/failover"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

func newFailover() *cobra.Command {
	var c failover.Config
	var dir string
	cmd := &cobra.Command{
		Use:   "failover",
		Short: "Measure how long shards cannot be written when a leader dies",
		Long: `Starts a cluster of three stores under write load. Each round kills the store that
leads most shards (or stops it gracefully, with --planned) and restarts it. The
report shows how long each of its shards was unavailable.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c.Out = cmd.ErrOrStderr()
			return study(cmd.Context(), cmd.OutOrStdout(), filepath.Join(dir, "failover"), &c.BinDir, func(ctx context.Context) (*result.Study, error) {
				return failover.Run(ctx, c)
			})
		},
	}
	s := cmd.Flags()
	s.StringVar(&dir, "dir", "bench", "`directory` that the report is written to")
	s.StringVar(&c.BinDir, "bin-dir", "", "`directory` of miructl and the daemons (default that of miruload)")
	s.IntVar(&c.Rounds, "rounds", 100, "number of failovers")
	s.BoolVar(&c.Planned, "planned", false, "stop the store gracefully instead of killing it")
	s.IntVar(&c.Callers, "callers", 64, "number of background writers")
	return cmd
}

// study runs a study and writes its report in each format.
func study(ctx context.Context, out io.Writer, files string, binDir *string, how func(context.Context) (*result.Study, error)) error {
	if *binDir == "" {
		self, err := os.Executable()
		if err != nil {
			return err
		}
		*binDir = filepath.Dir(self)
	}
	s, err := how(ctx)
	if err != nil {
		return err
	}
	if err := writeStudy(files, s); err != nil {
		return err
	}
	report.Study(out, s)
	return wroteReports(out, files)
}

func writeStudy(files string, s *result.Study) error {
	if err := os.MkdirAll(filepath.Dir(files), 0o755); err != nil {
		return err
	}
	if err := result.WriteFile(files+".json", s); err != nil {
		return err
	}
	if err := writeReport(files+".md", s, report.StudyMarkdown); err != nil {
		return err
	}
	return writeReport(files+".html", s, report.StudyHTML)
}
