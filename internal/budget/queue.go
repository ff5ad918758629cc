package budget

import (
	"context"
	"sync"
	"time"
)

// queue makes callers wait for room in a budget in FIFO order (see Budget.AwaitRoom).
type queue struct {
	once sync.Once
	head chan struct{} // head is a lock, held by the first caller in the queue. It guards the fields below.

	announced, stalled   int64
	decayedAt, stalledAt time.Time
}

// AwaitRoom waits until at most half of the budget is in use, ignoring memory that stalled clients hold. Callers are
// served in FIFO order. AwaitRoom returns false if maxWait passes or ctx ends first. It acquires no memory. For sizes
// up to 32 KiB (FreeBytes), it returns true at once.
//
// Call it before receiving a request or value of the given size. Waiting is cheaper than refusing, because the data
// stays with the sender. A refused request would be received, discarded and sent again.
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

// hasRoom reports whether at most half of the budget is in use, so that the next waiting message may be admitted. It
// makes two adjustments:
//   - It adds q.announced to the usage. These are the bytes of admitted messages that may not have arrived yet.
//   - It subtracts q.stalled from both the usage and the limit. These bytes are held by stalled clients, and may
//     never be released.
//
// Only the goroutine at the head of the queue may call hasRoom.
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
