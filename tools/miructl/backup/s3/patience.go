package s3

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/miruvor/miruvor/tools/miructl/backup"
)

const (
	// firstAttempts is how often a request is sent if waiting is unlikely to help.
	firstAttempts = 3
	// shortPatience is for requests whose failure loses no work. A continuous backup then reports the error, and goes on.
	shortPatience = time.Minute
	// minPatience and maxPatience bound the patience of long work. Stores keep old values while a backup waits.
	minPatience = 10 * time.Minute
	maxPatience = time.Hour
	// outageGap is how long no request must have failed for the next failure to count as a new outage.
	outageGap = time.Minute

	// The user is warned once a request has failed for warnAfter, and then at each warnEvery.
	warnAfter = 5 * time.Second
	warnEvery = 30 * time.Second
)

// patience decides how long failing requests are repeated, and tells the user that they wait. A request that belongs to
// long work ([backup.WorkBegan]) waits for as long as that work had run. It is safe for concurrent use.
type patience struct {
	// fixed is the user's choice, or zero.
	fixed time.Duration
	warn  func(format string, args ...any)

	// answered is set once the server has answered as S3. Before that, a failure more likely means a wrong endpoint
	// than an outage.
	answered atomic.Bool
	// outage covers the failures since the last success, or is nil. It keeps the waits of consecutive requests from adding
	// up.
	outage   atomic.Pointer[outage]
	warnings rate.Sometimes
}

// outage has the times of the first and the latest of consecutive failures.
type outage struct{ began, latest time.Time }

// failures are those of one request.
type failures struct {
	attempts, keysRefused int
	// since is the time of the first failure, plus the time for which the request has queued in its lane since then.
	since time.Time
	// sent is the start of the latest attempt.
	sent time.Time
}

// endure counts a failure. It returns nil while the request may be repeated, and then an error with the cause.
func (p *patience) endure(ctx context.Context, f *failures, cause error) error {
	now := time.Now()
	current := outage{began: now, latest: now}
	if known := p.outage.Load(); known != nil && f.sent.Sub(known.latest) < outageGap {
		current.began = known.began
	}
	p.outage.Store(&current)
	f.attempts++
	if f.attempts == 1 {
		f.since = now
	}
	// An attempt that has timed out has taken too long to be repeated as freely as others.
	timedOut := errors.As(cause, new(timeoutError))
	if p.fixed == 0 && !p.answered.Load() {
		if f.attempts >= firstAttempts || (timedOut && f.attempts > 1) {
			return cause
		}
		return nil
	}
	if f.attempts < firstAttempts && !timedOut {
		return nil
	}
	since := f.since
	if current.began.Before(since) {
		since = current.began
	}
	waited, limit := now.Sub(since), p.limit(ctx, since)
	if waited > limit {
		return fmt.Errorf("%w; gave up after %v, which --s3-patience changes", cause, waited.Round(time.Second))
	}
	if waited >= warnAfter || timedOut {
		p.warnings.Do(func() { p.warn("waiting for S3, for up to %v more: %v", (limit - waited).Round(time.Second), cause) })
	}
	return nil
}

// limit returns how long to wait for a failure that began at the given time.
func (p *patience) limit(ctx context.Context, failed time.Time) time.Duration {
	if p.fixed > 0 {
		return p.fixed
	}
	if began, found := backup.WorkBegan(ctx); found {
		return min(max(failed.Sub(began), minPatience), maxPatience)
	}
	return shortPatience
}
