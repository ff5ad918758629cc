package cli

import (
	"errors"
	"log/slog"
	"os"
	"time"

	"github.com/spf13/cobra"
)

// keepRunningPause is the time between two attempts to reach a cluster that is starting.
const keepRunningPause = 2 * time.Second

// awaitsOperator is the error of a standby that would only fail again if it were restarted.
type awaitsOperator struct{ error }

func (a awaitsOperator) Unwrap() error { return a.error }

// addKeepRunning wraps the RunE of standby follow. Kubernetes restarts a container after any exit, with pauses of
// up to five minutes, during which kubectl exec fails too. The chart uses the variable, which an older image ignores.
func addKeepRunning(cmd *cobra.Command) {
	keep := cmd.Flags().Bool("keep-running", os.Getenv("MIRUVOR_KEEP_RUNNING") == "true",
		"for a pod: wait instead of exiting while the cluster cannot be reached, or if there is nothing more to follow (or set MIRUVOR_KEEP_RUNNING=true)")
	follow := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !*keep {
			return follow(cmd, args)
		}
		ctx, log := cmd.Context(), slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
		for {
			var again <-chan time.Time
			switch err := follow(cmd, args); {
			case ctx.Err() != nil:
				return nil
			case err == nil:
				log.Info("idle until this process is stopped")
			case errors.As(err, new(awaitsOperator)):
				log.Error("idle until this process is restarted", "error", err)
			case errors.As(err, new(unreachable)):
				log.Warn("trying again", "error", err)
				again = time.After(keepRunningPause)
			default:
				return err
			}
			select {
			case <-again:
			case <-ctx.Done():
				return nil
			}
		}
	}
}
