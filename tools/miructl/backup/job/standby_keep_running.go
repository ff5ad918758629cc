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

// KeepRunning keeps a standby's process alive in a Kubernetes pod. The callback must run Standby.Follow. While the
// cluster cannot be reached, and when there is nothing more to follow, KeepRunning waits instead of returning. After
// any exit, Kubernetes would restart the container with pauses of up to five minutes, during which kubectl exec fails
// too.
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
