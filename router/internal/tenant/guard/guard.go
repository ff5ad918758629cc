package guard

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Guard holds a router's access policy and the usage of its quotas. It is safe for concurrent use.
//
// Every request is checked, but the policy rarely changes. So the policy and everything derived from it form one
// state, which is replaced atomically. A Caller caches its permissions, and recomputes them when the state changes.
//
//   - Until the placement driver has sent a policy, every caller is refused.
//   - Goroutines can wait for a new policy on the channel state.replaced. The new state is stored before they are
//     woken.
//   - A quota whose limit has not changed keeps its usage: editing the policy refills no token bucket.
type Guard struct {
	authenticator *access.Authenticator
	audit         *access.Audit
	now           func() time.Time
	born          time.Time
	protected     bool // set by RefuseStrangers
	refusals      *prometheus.CounterVec
	failedCounts  prometheus.Counter
	evictions     prometheus.Counter

	replacing sync.Mutex // serializes updates of Guard.state
	// draining holds the removed namespaces that may still have requests under way. The mutex above guards this
	// field.
	draining  []*occupancy
	missed    uint64 // the router is suspended while its policy has a lower revision; guarded by "replacing"
	state     atomic.Pointer[state]
	announced atomic.Uint64             // the revision in the latest notice of a store
	confirmed atomic.Pointer[time.Time] // when a placement driver last sent or confirmed the policy
	routers   atomic.Int64              // how many routers the placement driver lists
	// exempt is set while other routers make the routine counts (see [Guard.CountsForCluster]).
	exempt  atomic.Bool
	watches openWatches
	sharing sharing

	// Databases and namespaces store their keys under reserved prefixes. They cannot be enabled while an existing key
	// has such a prefix. blockingKey is one such key, if any was found.
	blockingKey atomic.Pointer[[]byte]
}

// state holds an access policy and everything that the router derives from that policy.
type state struct {
	policy *access.Policy // nil until a placement driver has sent a policy
	// accounts has an entry for each user and namespace that has a quota, and for the cluster's quota.
	accounts map[string]*account
	counted  []*account // the entries of "accounts" that limit keys or storage
	open     *view      // the unrestricted permissions that callers share while authentication is off
	logins   logins
	names    atomic.Pointer[tenantNames] // built by the first slow request that needs it
	renewals sync.Map                    // of *bucket, by renewer
	// suspension, if not nil, is the error with which all callers are refused.
	suspension error
	replaced   chan struct{} // closed when there is a newer state

	// occupancies counts the requests in flight in each namespace, by ID. It omits namespaces that are being removed.
	occupancies map[uint64]*occupancy
	pause       *switchPause // nil unless a namespace is switching its layout
}

// Causes of refusals, used as metric labels.
const (
	causeCredentials = "credentials"
	causeRights      = "rights"
	causeRate        = "rate_quota"
	causeKeys        = "key_quota"
	causeStorage     = "storage_quota"
	causeUncounted   = "storage_uncounted"
	causeWatches     = "watch_quota"
	causeConnections = "connection_share"
)

// New returns a Guard that refuses everything until Enforce gives it a policy.
func New(audit *access.Audit, now func() time.Time) *Guard {
	g := &Guard{authenticator: access.NewAuthenticator(), audit: audit, now: now, born: now()}
	g.refusals = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "miruvor_router_access_refusals_total", Help: "Requests refused for their credentials, rights or quotas, by cause.",
	}, []string{"cause"})
	for _, cause := range []string{causeCredentials, causeRights, causeRate, causeKeys, causeStorage, causeUncounted, causeWatches, causeConnections} {
		g.refusals.WithLabelValues(cause)
	}
	g.failedCounts = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "miruvor_router_quota_count_failures_total", Help: "Counts for a quota of keys or storage that failed, so that the last one stayed in force.",
	})
	g.evictions = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "miruvor_router_evicted_connections_total", Help: "Connections that had not logged in, and were closed to make room on a full port.",
	})
	g.state.Store(&state{replaced: make(chan struct{})})
	g.routers.Store(1)
	g.watches.counts = map[string]uint64{}
	g.sharing.reports = map[string]usageReport{}
	return g
}

// Open returns a Guard with authentication turned off, as in a cluster that has no users.
func Open() *Guard {
	audit, _ := access.OpenAudit("", slog.New(slog.DiscardHandler)) // cannot fail, because no file is opened
	g := New(audit, time.Now)
	g.Enforce(&pdpb.AccessPolicy{Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED})
	return g
}

// Enforce installs a new access policy. A nil argument confirms that the current policy is still up to date. Both
// end a suspension, unless the policy itself causes it.
func (g *Guard) Enforce(record *pdpb.AccessPolicy) {
	g.replacing.Lock()
	defer g.replacing.Unlock()
	now := g.now()
	g.confirmed.Store(&now)
	if s := g.state.Load(); record == nil && s.policy != nil && !errors.Is(s.suspension, g.suspensionUnder(s.policy.Record())) {
		record = s.policy.Record()
	}
	if record == nil {
		return
	}
	if record.Revision >= g.missed {
		g.missed = 0
	}
	g.install(record)
}

// install replaces the state, so that every caller is checked again. It needs the lock g.replacing.
func (g *Guard) install(record *pdpb.AccessPolicy) {
	old, policy := g.state.Load(), access.Compile(record)
	s := &state{policy: policy, accounts: accountsOf(policy, old.accounts), suspension: g.suspensionUnder(record), replaced: make(chan struct{})}
	s.occupancies = occupanciesOf(policy, old.occupancies)
	s.pause = pauseOf(policy, old.pause)
	s.open = &view{state: s, accounts: s.accountsFor(clusterAccount)}
	for _, a := range s.accounts {
		if a.data != nil {
			s.counted = append(s.counted, a)
		}
	}
	g.divideQuotas(s)
	g.state.Store(s)
	g.closeRemoved(old, s)
	close(old.replaced)
}

// Policy returns the current policy, or nil if the router has not received a policy yet.
func (g *Guard) Policy() *access.Policy { return g.state.Load().policy }

// Enabled reports whether the policy is known and requires authentication.
func (g *Guard) Enabled() bool {
	p := g.Policy()
	return p != nil && p.Enabled()
}

// Changed returns a channel that is closed when the current policy is replaced.
func (g *Guard) Changed() <-chan struct{} { return g.state.Load().replaced }

// Await returns once the policy has at least this revision, or ctx has ended.
func (g *Guard) Await(ctx context.Context, revision uint64) {
	for s := g.state.Load(); s.policy == nil || s.policy.Record().Revision < revision; s = g.state.Load() {
		select {
		case <-s.replaced:
		case <-ctx.Done():
			return
		}
	}
}

// Age returns the time since a placement driver last confirmed the policy. It returns -1 s if none has yet.
func (g *Guard) Age() time.Duration {
	if at := g.confirmed.Load(); at != nil {
		return g.now().Sub(*at)
	}
	return -time.Second
}

// Authenticator returns the object that checks clients' credentials. The whole router shares it, so that it can limit
// how many passwords are hashed at once.
func (g *Guard) Authenticator() *access.Authenticator { return g.authenticator }

// Register adds the metrics. No label contains a user's name, because anyone can read the metrics without
// credentials.
func (g *Guard) Register(r prometheus.Registerer) {
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "miruvor_router_" + name, Help: help}, value)
	}
	r.MustRegister(g.refusals, g.failedCounts, g.evictions,
		gauge("quota_silent_routers", "Routers that do not report their use of quotas, so that an equal part of each rate is left to them.", g.countSilentRouters),
		gauge("access_age_seconds", "Time since the placement driver confirmed users and roles; -1 before it did.",
			func() float64 { return g.Age().Seconds() }),
		gauge("access_revision", "Revision of the users and roles in force; -1 before the first.", func() float64 {
			if p := g.Policy(); p != nil {
				return float64(p.Record().Revision)
			}
			return -1
		}),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "miruvor_router_password_hashes_total", Help: "Slow password hashes computed.",
		}, func() float64 { return float64(g.authenticator.Hashes()) }),
	)
}
