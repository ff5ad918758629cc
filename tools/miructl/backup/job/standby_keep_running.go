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

// awaitsOperator is the error of a standby that would only fail again if it were restarted.
type awaitsOperator struct{ error }

func (a awaitsOperator) Unwrap() error { return a.error }

// KeepRunning calls follow, which runs Standby.Follow, in a pod. It waits instead of returning while the cluster
// cannot be reached, and when there is nothing more to follow. Kubernetes restarts a container after any exit,
// with pauses of up to five minutes, during which kubectl exec fails too.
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
