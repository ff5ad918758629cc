package bulk

import (
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// ExplainStop adds the number of processed records to the error of a Load or Verify that ended early. For a load, it
// also adds the flags with which the user can resume.
func ExplainStop(records int64, format kvtext.Format, err error) error {
	err = fmt.Errorf("stopped after %s: %w", plural.Of(records, "record"), err)
	var stopped *Stopped
	if !errors.As(err, &stopped) {
		return err
	}
	flags := fmt.Sprint("--from-line ", stopped.Line)
	// Add the format to the suggested flags. A resumed load starts in the middle of the file, where it might not
	// detect CSV.
	if format == kvtext.CSV {
		flags += " --format csv"
	}
	err = fmt.Errorf("%w\nAll records before line %d are written: resume with %s.", err, stopped.Line, flags)
	return exit.WithUnknown(err, int64(stopped.Unknown))
}

// ResumeText returns the advice "Resume with FLAGS." for a command that has stopped after writing some keys. If the
// cause is a permanent refusal, the advice is to remove the cause first.
func ResumeText(cause error, flags string) string {
	if errors.Is(cause, client.ErrRefused) && !Retryable(cause) {
		return fmt.Sprintf("Remove the cause, and then resume with %s.", flags)
	}
	return fmt.Sprintf("Resume with %s.", flags)
}
