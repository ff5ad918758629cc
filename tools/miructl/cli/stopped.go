package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// This file has what backups, restores and imports say about a run that was disturbed.

var errInterrupted = errors.New("interrupted")

// causeOfStop replaces the error that an interruption has caused in some call under way.
func causeOfStop(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return errInterrupted
	}
	return err
}

// resumeText says how to go on after some keys were written. A final refusal would only come again.
func resumeText(cause error, flags string) string {
	if errors.Is(cause, client.ErrRefused) && !bulk.Retryable(cause) {
		return fmt.Sprintf("Remove the cause, and then resume with %s.", flags)
	}
	return fmt.Sprintf("Resume with %s.", flags)
}

// retriesText is a part of a summary.
func retriesText(retries int64) string {
	if retries == 0 {
		return ""
	}
	return ", " + plural.Of(retries, "repeated request")
}
