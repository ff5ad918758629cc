package access

import (
	"maps"
	"regexp"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// routineActions are the actions that are rate-limited in the audit log. They are repeated often by continuous
// backups, by standby clusters, or by miructl when it polls. None of them changes keys, users or settings.
//
// Routers and placement drivers name their actions differently, hence the mix of snake case and camel case.
var routineActions = map[string]bool{
	"create_cut": true, "release_cut": true, "export_access": true, "report_backup": true, "ExportAccess": true,
	// miructl repeats these calls until the requested work is done, so logging each one would flood the audit log.
	"VerifyShards": true, "RebuildReplica": true, "IsolateNamespace": true, "ReadKeptCopy": true,
	// etcd's clients log in again for each stream, and a Kubernetes API server has hundreds of connections.
	"authenticate": true,
}

// remotePort matches the ports in "HOST:PORT" and "HOST:PORT via HOST:PORT", which change with each connection.
var remotePort = regexp.MustCompile(`:\d+( |$)`)

// repeats is the audit log's rate limiter for routine actions.
//
// Identical events form a series; only the client's port may differ. Each series has its own limit. So a flood from
// one user or machine cannot hide the events of another.
type repeats struct {
	mu     sync.Mutex
	series map[Event]*series
}

type series struct {
	lines   *rate.Limiter
	omitted uint64
}

// admit reports whether to log an event, and how many repeats of that event were omitted since it was last logged.
func (r *repeats) admit(e Event, now time.Time) (omitted uint64, ok bool) {
	if e.Outcome != Done || !routineActions[e.Action] {
		return 0, true
	}
	e.Remote = remotePort.ReplaceAllString(e.Remote, "$1")
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.seriesOf(e, now)
	if !s.lines.AllowN(now, 1) {
		s.omitted++
		return 0, false
	}
	omitted, s.omitted = s.omitted, 0
	return omitted, true
}

// seriesOf returns the series that an event belongs to.
//
// At most maxSeries series are stored. If there is no room for another, the event gets a temporary series, and so is
// not rate-limited.
func (r *repeats) seriesOf(e Event, now time.Time) *series {
	if s := r.series[e]; s != nil {
		return s
	}
	if len(r.series) == maxSeries {
		maps.DeleteFunc(r.series, func(_ Event, s *series) bool { return s.lines.TokensAt(now) >= repeatBurst })
	}
	s := &series{lines: rate.NewLimiter(rate.Every(repeatInterval), repeatBurst)}
	if len(r.series) < maxSeries {
		r.series[e] = s
	}
	return s
}
