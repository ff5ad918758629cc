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

// KeepRunning keeps `miructl standby follow` from exiting needlessly in a Kubernetes pod. The callback must run
// Standby.Follow. KeepRunning retries it while the cluster is unreachable. If the callback finishes, or needs an
// administrator's help, KeepRunning idles. It returns any other error.
//
// If the process exited instead, Kubernetes would wait up to five minutes before each restart, and `kubectl exec`
// would fail during that time.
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
