package cli

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// studyEnv is what every study gets from its command.
type studyEnv struct {
	*runner.Runner
	files string // the path of its reports, without an extension
}

// studyCommand makes cmd run a study, print it, and write it in each format. It adds the flags
// that all studies have. A study that run returns together with an error is still reported.
func studyCommand(cmd *cobra.Command, run func(context.Context, studyEnv) (*result.Study, error)) {
	var dir, binDir string
	cmd.Flags().StringVar(&dir, "dir", "bench", "`directory` that the report is written to")
	cmd.Flags().StringVar(&binDir, "bin-dir", "", "`directory` of miructl and the daemons (default that of miruload)")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		binDir, err := orOwnDir(binDir)
		if err != nil {
			return err
		}
		files := filepath.Join(dir, cmd.Name())
		s, err := runner.Run(binDir, cmd.ErrOrStderr(), func(r *runner.Runner) (*result.Study, error) { return run(cmd.Context(), studyEnv{r, files}) })
		if s == nil {
			return err
		}
		return errors.Join(err, reportStudy(cmd.OutOrStdout(), files, s))
	}
}

// orOwnDir returns dir, or the directory of this program if dir is empty.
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
