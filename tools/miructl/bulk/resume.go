package bulk

import (
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// ExplainStop says what a run that ended early has done, and how to resume a load.
func ExplainStop(records int64, format kvtext.Format, err error) error {
	err = fmt.Errorf("stopped after %s: %w", plural.Of(records, "record"), err)
	var stopped *Stopped
	if !errors.As(err, &stopped) {
		return err
	}
	flags := fmt.Sprint("--from-line ", stopped.Line)
	if format == kvtext.CSV { // A resumed load starts at a later row, from which it may not detect that the file is CSV.
		flags += " --format csv"
	}
	err = fmt.Errorf("%w\nAll records before line %d are written: resume with %s.", err, stopped.Line, flags)
	return exit.WithUnknown(err, int64(stopped.Unknown))
}

// ResumeText tells the user with which flags to resume after some keys were written. If the cause is a refusal that a
// retry would get again, the text says to remove the cause first.
func ResumeText(cause error, flags string) string {
	if errors.Is(cause, client.ErrRefused) && !Retryable(cause) {
		return fmt.Sprintf("Remove the cause, and then resume with %s.", flags)
	}
	return fmt.Sprintf("Resume with %s.", flags)
}
