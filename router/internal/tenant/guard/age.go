package guard

import (
	"context"
	"errors"
	"log/slog"
	"time"
)

// ErrOutdated refuses every caller while the policy is too old to be trusted.
var ErrOutdated = errors.New("no placement driver has confirmed this router's users within --max-access-age: " +
	"use another router, and see miructl cluster health")

// LimitAge refuses all callers whenever a policy that requires authentication has not been confirmed by the placement
// driver within the given time limit. It checks once a second until ctx ends, so that requests need not read the
// clock.
func (g *Guard) LimitAge(ctx context.Context, limit time.Duration, log *slog.Logger) {
	for tick := time.Tick(time.Second); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
		g.replacing.Lock()
		current := g.state.Load()
		expired := g.Enabled() && !current.outdated && g.Age() > limit
		if expired {
			g.state.Store(&state{
				policy: current.policy, accounts: current.accounts, occupancies: current.occupancies, outdated: true, replaced: make(chan struct{}),
				// Keep these quotas running. The next policy reuses them, and a cacheGate cannot be restarted once it
				// has stopped.
				counted: current.counted,
			})
			close(current.replaced)
		}
		g.replacing.Unlock()
		if expired {
			log.Error("refusing all clients until a placement driver confirms the users", "max_access_age", limit)
		}
	}
}

// Outdated reports whether LimitAge refuses all callers.
func (g *Guard) Outdated() bool { return g.state.Load().outdated }
