package job

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func TestAStandbyThatKeepsRunningExitsOnlyIfARestartMayHelp(t *testing.T) {
	cause := errors.New("cause")
	for name, c := range map[string]struct {
		results []error
		exits   bool
	}{
		"started, promoted":  {[]error{exit.Unreachable(cause), exit.Unreachable(cause), nil}, false},
		"needs a decision":   {[]error{awaitsOperator{cause}}, false},
		"wrong command line": {[]error{exit.Misuse(cause)}, true},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			runs := 0
			follow := func() error {
				runs++
				return c.results[runs-1]
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			err := KeepRunning(ctx, slog.New(slog.DiscardHandler), follow)
			if exited := ctx.Err() == nil; exited != c.exits || (err != nil) != c.exits || runs != len(c.results) {
				t.Errorf("%s: exited %v after %d runs: %v", name, exited, runs, err)
			}
		})
	}
}
