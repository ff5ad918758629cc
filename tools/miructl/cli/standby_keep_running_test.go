package cli

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestAStandbyThatKeepsRunningExitsOnlyIfARestartMayHelp(t *testing.T) {
	cause := errors.New("cause")
	for name, c := range map[string]struct {
		variable string
		results  []error
		exits    bool
	}{
		"not asked to":       {"", []error{unreachable{cause}}, true},
		"started, promoted":  {"true", []error{unreachable{cause}, unreachable{cause}, nil}, false},
		"needs a decision":   {"true", []error{awaitsOperator{cause}}, false},
		"wrong command line": {"true", []error{misuse{cause}}, true},
	} {
		t.Setenv("MIRUVOR_KEEP_RUNNING", c.variable)
		waittest.InVirtualTime(t, func(t *testing.T) {
			runs := 0
			cmd := &cobra.Command{RunE: func(*cobra.Command, []string) error {
				runs++
				return c.results[runs-1]
			}}
			addKeepRunning(cmd)
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			cmd.SetContext(ctx)
			cmd.SetErr(io.Discard)
			err := cmd.RunE(cmd, nil)
			if exited := ctx.Err() == nil; exited != c.exits || (err != nil) != c.exits || runs != len(c.results) {
				t.Errorf("%s: exited %v after %d runs: %v", name, exited, runs, err)
			}
		})
	}
}
