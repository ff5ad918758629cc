package cli

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/studies/backup"
	"github.com/miruvor/miruvor/tools/miruload/studies/big"
	"github.com/miruvor/miruvor/tools/miruload/studies/capacity"
	"github.com/miruvor/miruvor/tools/miruload/studies/collections"
	"github.com/miruvor/miruvor/tools/miruload/studies/counts"
	"github.com/miruvor/miruvor/tools/miruload/studies/durability"
	"github.com/miruvor/miruvor/tools/miruload/studies/etcdapi"
	"github.com/miruvor/miruvor/tools/miruload/studies/failover"
	"github.com/miruvor/miruvor/tools/miruload/studies/fairness"
	"github.com/miruvor/miruvor/tools/miruload/studies/moves"
	"github.com/miruvor/miruvor/tools/miruload/studies/recording"
	"github.com/miruvor/miruvor/tools/miruload/studies/resp"
	"github.com/miruvor/miruvor/tools/miruload/studies/scan"
	"github.com/miruvor/miruvor/tools/miruload/studies/scorecard"
	"github.com/miruvor/miruvor/tools/miruload/studies/scripts"
	"github.com/miruvor/miruvor/tools/miruload/studies/spreading"
	"github.com/miruvor/miruvor/tools/miruload/studies/sweep"
	"github.com/miruvor/miruvor/tools/miruload/studies/transactions"
	"github.com/miruvor/miruvor/tools/miruload/studies/watch"
)

// studies lists the constructors of all studies.
var studies = []func(*runner.Runner) runner.Study{
	backup.Study,
	big.Study,
	big.FullStudy,
	capacity.Study,
	collections.Study,
	counts.Study,
	durability.Study,
	etcdapi.Study,
	etcdapi.LargeStudy,
	etcdapi.TenantsStudy,
	failover.Study,
	fairness.Study,
	moves.Study,
	recording.Study,
	resp.Study,
	scan.Study,
	scorecard.Study,
	scripts.Study,
	spreading.Study,
	sweep.Study,
	transactions.Study,
	watch.Study,
}

// newStudy builds the subcommand for one benchmark. The subcommand prints the report, and saves it as JSON, Markdown
// and HTML. If the benchmark fails partway, the report has the results so far.
func newStudy(declare func(*runner.Runner) runner.Study) *cobra.Command {
	r := &runner.Runner{}
	study := declare(r)
	cmd := &cobra.Command{Use: study.Name, Short: study.Short, Long: study.Long, Example: study.Example}
	dir := cmd.Flags().String("dir", "bench", "`directory` that the report is written to")
	cmd.Flags().StringVar(&r.BinDir, "bin-dir", "", "`directory` of miructl and the daemons (default that of miruload)")
	validate := study.AddFlags(r, cmd.Flags())
	cmd.Args = cobra.MatchAll(cobra.NoArgs, func(*cobra.Command, []string) error { return validate() })
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if r.BinDir, err = orOwnDir(r.BinDir); err != nil {
			return err
		}
		files := filepath.Join(*dir, study.Name)
		r.Out = cmd.ErrOrStderr()
		r.Save = func(s *result.Study) error { return writeStudy(files, s) }
		s, err := study.Measure(cmd.Context(), r)
		if s == nil {
			return err
		}
		return errors.Join(err, reportStudy(cmd.OutOrStdout(), files, s))
	}
	return cmd
}

// orOwnDir returns the given directory, or the directory of this program if the argument is empty.
func orOwnDir(dir string) (string, error) {
	if dir != "" {
		return dir, nil
	}
	self, err := os.Executable()
	return filepath.Dir(self), err
}

func reportStudy(out io.Writer, files string, s *result.Study) error {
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
