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

// LimitAge makes the router refuse all clients once its access policy is too old. The policy's age is the time since
// a placement driver last confirmed it. The limit applies only if authentication is on.
//
// LimitAge runs until ctx ends. It checks the age once a second, which spares each request a read of the clock.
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
				// The new state refuses all clients, but must keep measuring the usage of the quotas. The next access
				// policy will reuse the same quota objects. For a namespace that evicts keys, measuring could not be
				// restarted then.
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
