package s3

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	// laneWidth is how many requests a lane admits at once before any has timed out. No caller sends as many.
	laneWidth = 64
	// A request may be silent for firstWait times the user's timeout, and in a slow lane for up to longestWait times.
	// By default these are 30 s and 8 min. In the latter, a path of 35 kB/s carries a data file.
	firstWait   = 3
	longestWait = 48
)

// lane decides how many requests of one kind run at once, and for how long each may transfer no byte. It is safe for
// concurrent use.
//
// A proxy or a tunnel takes an upload into its buffer at once. The connection is then silent until the bucket has the
// file, and that takes the longer, the more files share the path. A retry under the same conditions would fail again. So
// after a timeout the lane admits one request at a time, and doubles its wait.
//
// The lane recovers step by step, first its wait and then its width. A step at most halves the margin, so it needs a
// request that was silent for less than a quarter of its wait. No request may have been slower for a while, because small
// files would otherwise undo what large ones need.
type lane struct {
	timeout time.Duration
	// room has laneWidth units, of which each running request holds the cost of its [ticket].
	room *semaphore.Weighted

	mu   sync.Mutex
	cost int64
	wait time.Duration
	// strained is when a request last needed more than a quarter of its wait.
	strained time.Time
}

// ticket has the conditions of one attempt.
type ticket struct {
	lane *lane
	cost int64
	wait time.Duration
}

// ticketKey leads to the ticket in the context of a request.
type ticketKey struct{}

func newLane(timeout time.Duration) *lane {
	return &lane{timeout: timeout, room: semaphore.NewWeighted(laneWidth), cost: 1, wait: firstWait * timeout}
}

// enter waits for room, in the order of arrival. The caller must leave again.
func (l *lane) enter(ctx context.Context) (ticket, error) {
	for {
		cost := l.conditions().cost
		if err := l.room.Acquire(ctx, cost); err != nil {
			return ticket{}, err
		}
		if now := l.conditions(); now.cost <= cost {
			return ticket{l, cost, now.wait}, nil
		}
		l.room.Release(cost) // The lane has narrowed meanwhile.
	}
}

func (l *lane) conditions() ticket {
	l.mu.Lock()
	defer l.mu.Unlock()
	return ticket{l, l.cost, l.wait}
}

func (t ticket) leave() { t.lane.room.Release(t.cost) }

// tooSlow notes that the request has failed for lack of time. Requests that fail together double the wait only once.
func (t ticket) tooSlow(silence time.Duration) {
	l := t.lane
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cost, l.strained = laneWidth, time.Now()
	l.wait = min(max(l.wait, 2*min(silence, t.wait)), longestWait*l.timeout)
}

// succeeded notes the longest silence of a request that has succeeded.
func (t ticket) succeeded(silence time.Duration) {
	l := t.lane
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case silence >= t.wait/4:
		l.strained = time.Now()
	case time.Since(l.strained) < 2*l.wait:
	case t.wait > firstWait*l.timeout:
		l.wait = min(l.wait, max(t.wait/2, firstWait*l.timeout))
	default:
		l.cost = min(l.cost, max(t.cost/2, 1))
	}
}
