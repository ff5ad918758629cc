package budget

import (
	"context"
	"sync"
	"time"
)

// queue orders the callers of AwaitRoom.
type queue struct {
	once sync.Once
	head chan struct{} // head is a lock, held by the first caller in the queue. It guards the fields below.

	announced, stalled   int64
	decayedAt, stalledAt time.Time
}

// AwaitRoom waits in FIFO order until half of the budget is free, and reports whether that happened in time. It
// acquires nothing.
//
// Call it before receiving a request or value of the given size. The data stays with the sender during the wait,
// whereas a refused request is received, discarded and sent again.
func (b *Budget) AwaitRoom(ctx context.Context, size int) bool {
	if Cost(size) == 0 {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	q := &b.queue
	q.once.Do(func() { q.head = make(chan struct{}, 1) })
	select {
	case q.head <- struct{}{}:
		defer func() { <-q.head }()
	case <-ctx.Done():
		return false
	}
	for began := time.Now(); !b.hasRoom(); {
		select {
		case <-time.After(halfLife):
		case <-ctx.Done():
			return false
		}
		if time.Since(began) >= stallTime {
			q.stalled, q.stalledAt = b.Used(), time.Now()
		}
	}
	q.announced += min(int64(Cost(size)), b.Max/16)
	return true
}

// hasRoom reports whether half of the budget is free. The sizes that were lately passed to AwaitRoom count as used,
// and the bytes of stalled clients are ignored. Only the caller at the head of the queue may call hasRoom.
func (b *Budget) hasRoom() bool {
	q, used, now := &b.queue, b.Used(), time.Now()
	if halvings := now.Sub(q.decayedAt) / halfLife; halvings > 0 {
		q.announced, q.decayedAt = q.announced>>halvings, now
	}
	if q.stalled = min(q.stalled, used); now.Sub(q.stalledAt) > stallMemory {
		q.stalled = 0
	}
	return used-q.stalled+q.announced <= max(0, b.Limit()-q.stalled)/2
}
