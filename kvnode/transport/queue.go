package transport

import "sync"

// queue holds the messages for one store. Workers push messages, and the sender pops them all at once.
//
// A message counts towards the queue's limits until it has been sent, even after it was popped. The limits may be
// exceeded only by a single message that is pushed into an empty queue.
type queue struct {
	maxCount, maxBytes int
	meter              *meter

	// filled wakes the sender. The channel holds a value whenever messages may be waiting.
	filled chan struct{}

	mu           sync.Mutex
	shut         bool // shut is set while the store is unreachable. New messages are then dropped.
	waiting      []outgoing
	count, bytes int
	// idle says that the sender has a stream and is not writing. It can send new messages as soon as its goroutine is
	// scheduled.
	idle bool
	// idleEnds is incremented, and idleEnded is signalled, whenever the sender stops being idle. The counter lets
	// awaitSender notice this even if the sender is already idle again.
	idleEnds  uint64
	idleEnded sync.Cond
}

// outgoing is an envelope and the bytes it takes in a frame.
type outgoing struct {
	Envelope
	size int
}

func newQueue(maxCount, maxBytes int, m *meter) *queue {
	q := &queue{maxCount: maxCount, maxBytes: maxBytes, meter: m, filled: make(chan struct{}, 1)}
	q.idleEnded.L = &q.mu
	return q
}

// push adds messages to the queue, and returns how many it had to drop. A full queue drops the new messages. Dropping
// old messages would leave a gap in a follower's log, and make the remaining appends useless.
func (q *queue) push(envelopes []Envelope) (dropped int) {
	var drops [dropReasons]int
	q.mu.Lock()
	for i := range envelopes {
		if why := q.add(&envelopes[i]); why != notDropped {
			drops[why]++
			dropped++
		}
	}
	q.mu.Unlock()
	if dropped < len(envelopes) {
		select {
		case q.filled <- struct{}{}:
		default:
		}
	}
	if dropped > 0 {
		q.meter.addDrops(&q.meter.dropSent, &drops)
	}
	return dropped
}

func (q *queue) add(e *Envelope) drop {
	if q.shut {
		return dropUnreachable
	}
	if !sendable(e) {
		return dropType
	}
	size := sizeOf(e)
	switch {
	case size > MaxFrameBytes-frameOverhead:
		return dropTooLarge
	case q.count == q.maxCount, q.count > 0 && q.bytes+size > q.maxBytes:
		return dropFull
	}
	q.waiting = append(q.waiting, outgoing{*e, size})
	q.count++
	q.bytes += size
	return notDropped
}

// popAll removes and returns all queued messages. The queue reuses the given slice for later messages.
func (q *queue) popAll(spare []outgoing) []outgoing {
	q.mu.Lock()
	defer q.mu.Unlock()
	taken := q.waiting
	q.waiting = spare[:0]
	return taken
}

// setIdle records whether the sender is idle. Other goroutines wait in awaitSender until the sender stops being idle.
// So the sender must call setIdle(false) before any network call. Otherwise a slow peer would block those goroutines
// too.
func (q *queue) setIdle(idle bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.idle = idle
	if !idle {
		q.idleEnds++
		q.idleEnded.Broadcast()
	}
}

// awaitSender waits until an idle sender begins to write the queued messages, or loses its stream.
func (q *queue) awaitSender() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for ends := q.idleEnds; q.idle && q.count > 0 && q.idleEnds == ends; {
		q.idleEnded.Wait()
	}
}

// release stops counting the given sent messages towards the queue's limits.
func (q *queue) release(sent []outgoing) {
	bytes := 0
	for i := range sent {
		bytes += sent[i].size
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.count -= len(sent)
	q.bytes -= bytes
}

// open makes the queue accept messages.
func (q *queue) open() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.shut = false
}

// discard drops all unsent messages, including those that the sender has already taken from the queue. New messages
// are dropped too, until queue.open is called.
func (q *queue) discard() {
	q.mu.Lock()
	lost := q.count
	q.shut = true
	q.waiting, q.count, q.bytes = nil, 0, 0
	q.mu.Unlock()
	q.meter.dropSent.of(dropUnreachable).Add(float64(lost))
}
