package job

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// keepRunningPause is the time between two attempts to reach a cluster that is starting.
const keepRunningPause = 2 * time.Second

// awaitsOperator marks an error that only an administrator can resolve. A restart would only repeat such an error, so
// KeepRunning idles instead of exiting.
type awaitsOperator struct{ error }

func (a awaitsOperator) Unwrap() error { return a.error }

// KeepRunning keeps `miructl standby follow` from exiting needlessly in a Kubernetes pod. After an exit, Kubernetes
// waits up to five minutes before the restart, and `kubectl exec` fails meanwhile.
//
// The callback must run Standby.Follow. KeepRunning handles the result as follows:
//   - If the cluster is unreachable, it retries.
//   - After success, or an error that needs an administrator, it idles until ctx ends.
//   - It returns any other error.
func KeepRunning(ctx context.Context, log *slog.Logger, follow func() error) error {
	for {
		var again <-chan time.Time
		switch err := follow(); {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			log.Info("idle until this process is stopped")
		case errors.As(err, new(awaitsOperator)):
			log.Error("idle until this process is restarted", "error", err)
		case exit.IsUnreachable(err):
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
