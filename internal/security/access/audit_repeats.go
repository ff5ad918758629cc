package access

import (
	"maps"
	"regexp"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// routineActions are the actions that a continuous backup or a standby repeats for each delta. None of them changes
// keys, users or settings. The spellings differ because some names come from routers and some from placement drivers.
var routineActions = map[string]bool{
	"create_cut": true, "release_cut": true, "export_access": true, "report_backup": true, "ExportAccess": true,
	"VerifyShards": true, "RebuildReplica": true, "IsolateNamespace": true, "ReadKeptCopy": true, // miructl repeats these until they are done
}

// remotePort matches the ports in "HOST:PORT" and "HOST:PORT via HOST:PORT", which change with each connection.
var remotePort = regexp.MustCompile(`:\d+( |$)`)

// repeats limits the rate of routine actions, so that they do not flood the audit log. The limit applies to each
// series: the events that differ only in their remote ports. Another user or machine therefore always gets lines of
// its own.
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

// seriesOf returns the rate-limiting state for the repeats of an event. If maxSeries different events are already
// tracked, the state of a new event is not stored, so all its repeats are logged.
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
