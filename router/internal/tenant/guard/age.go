package guard

import (
	"context"
	"errors"
	"log/slog"
	"time"
)

// ErrOutdated is the error that all clients get while the router's copy of the users and permissions is too old to be
// trusted.
var ErrOutdated = errors.New("no placement driver has confirmed this router's users within --max-access-age: " +
	"use another router, and see miructl cluster health")

// LimitAge makes the router refuse all clients if no placement driver has confirmed its access policy within the
// given time. This applies only if authentication is on. LimitAge checks once a second until ctx ends, so that
// requests need not read the clock.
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
				// Keep measuring the usage of these quotas while clients are refused. For a namespace that evicts
				// keys, measuring cannot be restarted once it has stopped. The next access policy reuses the same
				// quota objects, and needs them to work.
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

// Outdated reports whether the router refuses all clients, because no placement driver has confirmed its access
// policy for too long.
func (g *Guard) Outdated() bool { return g.state.Load().outdated }
