package dispatch

import (
	"context"
	"log/slog"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
	"github.com/miruvor/miruvor/shard/request"
)

// stages breaks down the latency of a request.
type stages struct {
	total time.Duration
	// router is the time spent in the router's queues, in backoffs and in failed attempts.
	router time.Duration
	// wire and store are the times that the last attempt spent on the network and in the store. An unanswered attempt
	// counts entirely as network time.
	wire, store time.Duration
}

func (f *flight) stages() stages {
	s := stages{total: time.Since(f.began)}
	s.store = min(f.took, f.roundTrip)
	s.wire = f.roundTrip - s.store
	s.router = s.total - f.roundTrip
	return s
}

// slowLog logs requests above a latency threshold. It is rate limited and reports how many
// lines it suppressed.
type slowLog struct {
	log        *slog.Logger
	threshold  time.Duration // 0 disables the log
	limit      *rate.Limiter
	suppressed atomic.Int64
}

func newSlowLog(log *slog.Logger, threshold time.Duration) *slowLog {
	return &slowLog{log: log, threshold: threshold, limit: rate.NewLimiter(slowPerSecond, slowBurst)}
}

func (l *slowLog) isSlow(s stages) bool { return l.threshold > 0 && s.total >= l.threshold }

func (l *slowLog) record(f *flight, r *kvpb.Response, s stages) {
	if !l.limit.Allow() {
		l.suppressed.Add(1)
		return
	}
	outcome, cause := outcomeOf(r.GetError()), r.GetError().GetMessage()
	attrs := []slog.Attr{
		slog.String("call", request.CallOf(f.name).Shown), slog.String("key", excerpt(request.Key(f.req))), slog.String("outcome", outcome),
		slog.Duration("took", s.total), slog.Duration("router", s.router), slog.Duration("wire", s.wire), slog.Duration("store_took", s.store),
		slog.Int("attempts", f.attempts.Count),
	}
	if f.attempts.Route != nil {
		attrs = append(attrs, slog.Any("shard", f.attempts.Route.Shard), slog.Any("store", f.attempts.Store))
	}
	if w := load.WaitOf(f.dispatcher.guard, f.longestWait()); w != nil {
		attrs = append(attrs, slog.String("waited_for", w.Text(excerpt(w.Key.GetPrefix()))), slog.Duration("waited", time.Duration(w.TookUs)*time.Microsecond))
	}
	if cause != "" {
		attrs = append(attrs, slog.String("cause", cause))
	}
	if n := l.suppressed.Swap(0); n > 0 {
		attrs = append(attrs, slog.Int64("suppressed", n))
	}
	l.log.LogAttrs(context.Background(), slog.LevelWarn, "slow request", attrs...)
}

func outcomeOf(failure *kvpb.ErrorDetail) string {
	if failure == nil {
		return "ok"
	}
	return reasonName(failure.Reason)
}

// excerpt returns the first 64 bytes of a key as a quoted string, for the slow log.
func excerpt(key []byte) string {
	const most = 64
	if len(key) <= most {
		return strconv.Quote(string(key))
	}
	return strconv.Quote(string(key[:most])) + "..."
}
