package resp

import (
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// refusals counts the commands that are refused at a limit that Redis lacks, for health, the metrics and the log. It is
// safe for concurrent use.
//
// A streak is the refusals of one [refusalKind] with no pause of streakGap between them. It is forgotten after such a
// pause, so an issue ends by itself. Clients choose the kinds, so those beyond a bound share one streak.
type refusals struct {
	log *slog.Logger

	mu           sync.Mutex
	streaks      map[refusalKind]*streak
	perNamespace map[string]int
	totals       map[redislimit.Limit]uint64
	// lines counts what was logged since linesSince.
	lines      int
	linesSince time.Time
}

type refusalKind struct {
	namespace, command string
	limit              redislimit.Limit
}

type streak struct {
	count        uint64
	last, logged time.Time
}

// others stands for namespaces or commands that are not told apart. It is no valid name of either.
const others = "(other)"

var otherRefusals = refusalKind{others, others, redislimit.Other}

func newRefusals(log *slog.Logger) *refusals {
	return &refusals{log: log, streaks: map[refusalKind]*streak{}, perNamespace: map[string]int{}, totals: map[redislimit.Limit]uint64{}}
}

func (r *refusals) add(kind refusalKind, reply string, now time.Time) {
	r.mu.Lock()
	r.totals[kind.limit]++
	s := r.streakOf(kind)
	s.count++
	s.last = now
	count, logs := s.count, r.takeLine(s, now)
	r.mu.Unlock()
	if logs {
		r.log.Warn("refused a command at a limit that Redis lacks", "namespace", kind.namespace, "command", kind.command,
			"limit", string(kind.limit), "refusals", count, "error", reply[:min(len(reply), redislimit.MaxTextBytes)])
	}
}

func (r *refusals) streakOf(kind refusalKind) *streak {
	if r.streaks[kind] == nil && r.perNamespace[kind.namespace] >= maxNamespaceStreaks {
		kind.command, kind.limit = others, redislimit.Other
	}
	if r.streaks[kind] == nil && len(r.streaks) >= maxStreaks {
		kind = otherRefusals
	}
	if r.streaks[kind] == nil {
		r.streaks[kind] = &streak{}
		r.perNamespace[kind.namespace]++
	}
	return r.streaks[kind]
}

// takeLine reports whether the streak may be logged now.
func (r *refusals) takeLine(s *streak, now time.Time) bool {
	if now.Sub(r.linesSince) >= refusalLogPeriod {
		r.lines, r.linesSince = 0, now
	}
	if r.lines >= maxRefusalLines || now.Sub(s.logged) < refusalLogPeriod {
		return false
	}
	r.lines++
	s.logged = now
	return true
}

// LimitRefusals lists the recent refusals at limits that Redis lacks, in no order.
func (s *Server) LimitRefusals() []*pdpb.LimitRefusals { return s.refusals.recent(time.Now()) }

// recent forgets the streaks that have ended, and lists the rest. The router's report calls it each second.
func (r *refusals) recent(now time.Time) (all []*pdpb.LimitRefusals) {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.perNamespace)
	for kind, s := range r.streaks {
		pause := max(0, now.Sub(s.last))
		if pause >= streakGap {
			delete(r.streaks, kind)
			continue
		}
		r.perNamespace[kind.namespace]++
		all = append(all, &pdpb.LimitRefusals{
			Namespace: kind.namespace, Command: kind.command, Limit: string(kind.limit), Count: s.count, LastMsAgo: uint64(pause.Milliseconds()),
		})
	}
	return all
}

var (
	totalRefusalsMetric = prometheus.NewDesc("miruvor_router_redis_limit_refusals_total",
		"Commands that were refused at a limit that Redis lacks.", []string{"limit"}, nil)
	// This is a gauge, because Prometheus sees no increase in a counter that appears with a burst.
	recentRefusalsMetric = prometheus.NewDesc("miruvor_router_redis_recent_limit_refusals",
		"Refusals at a limit that Redis lacks. A series ends 5 minutes after its last refusal.", []string{"keyspace", "command", "limit"}, nil)
)

// Describe implements prometheus.Collector.
func (r *refusals) Describe(to chan<- *prometheus.Desc) {
	to <- totalRefusalsMetric
	to <- recentRefusalsMetric
}

// Collect implements prometheus.Collector. The namespace is in the label "keyspace", because Prometheus on Kubernetes
// sets "namespace" itself.
func (r *refusals) Collect(to chan<- prometheus.Metric) {
	counts := map[refusalKind]uint64{otherRefusals: 0}
	for _, s := range r.recent(time.Now()) {
		counts[refusalKind{s.Namespace, s.Command, redislimit.Limit(s.Limit)}] = s.Count
	}
	for kind, count := range counts {
		to <- prometheus.MustNewConstMetric(recentRefusalsMetric, prometheus.GaugeValue, float64(count), kind.namespace, kind.command, string(kind.limit))
	}
	for _, limit := range redislimit.All() {
		r.mu.Lock()
		total := r.totals[limit]
		r.mu.Unlock()
		to <- prometheus.MustNewConstMetric(totalRefusalsMetric, prometheus.CounterValue, float64(total), string(limit))
	}
}
