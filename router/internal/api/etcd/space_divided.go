package etcd

import (
	"context"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	core "github.com/miruvor/miruvor/shard/etcd"
)

// A command that waits for divided work looks again after a part of the time that it has waited. That is shorter than the
// rest which follows the work, so it gets its turn (E23).
const (
	turnPausePart              = 8
	minTurnPause, maxTurnPause = 2 * time.Millisecond, 250 * time.Millisecond
)

// send runs a command, in as many steps as it needs (E21). Its error is already etcd's, and includes a refusal in the outcome.
func (s *space) send(ctx context.Context, c *core.Command) (core.Outcome, error) {
	var waitingSince time.Time
	for {
		out, err := s.sendOnce(ctx, c)
		switch {
		case out.Refusal == core.Unfinished:
		case out.Refusal == core.Busy:
			if waitingSince.IsZero() {
				waitingSince = time.Now()
			}
			if err := s.awaitTurn(ctx, waitingSince); err != nil {
				return core.Outcome{}, toEtcd(err)
			}
		case err == nil && out.Pending && c.Kind != core.Nothing:
			out.Revision++
			return out, s.completeRevision(ctx, out.Revision)
		default:
			return out, err
		}
	}
}

// awaitTurn reads the head in place of repeating the command, which may be large, and would go through the log.
func (s *space) awaitTurn(ctx context.Context, since time.Time) error {
	for pause(ctx, min(max(time.Since(since)/turnPausePart, minTurnPause), maxTurnPause)) {
		if h, err := s.head(ctx); err != nil || !h.Divided {
			return err
		}
	}
	return ctx.Err()
}

// completeRevision takes the steps of a revision whose outcome is fixed. The shard takes the rest after a failure, so that
// must not look like a refusal.
func (s *space) completeRevision(ctx context.Context, revision int64) error {
	for {
		switch out, err := s.sendOnce(ctx, &core.Command{Kind: core.Nothing}); {
		case out.Refusal == core.Unfinished:
		case out.Refusal != 0:
			return afterWrite(err, revision)
		case err == nil && out.Revision >= revision:
			return nil
		case err != nil || !out.Pending:
			return rpctypes.ErrGRPCTimeout
		}
	}
}
