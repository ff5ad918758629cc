// Package session numbers the writes of a client or router, so that each write takes effect once, no matter how often
// it is sent (R36).
//
// A Session is safe for concurrent use. It starts no goroutine and sends nothing.
package session

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Session gives each write a client ID and a sequence number, by which stores recognise a retry.
type Session struct {
	client uint64
	// ahead is the cluster's time minus the local time, in milliseconds.
	ahead atomic.Int64

	mu sync.Mutex
	// "low" is the lowest sequence number whose write has not ended. ended[i] says whether write number low+i has
	// ended. The slice cannot grow without bound, because the writes in flight are limited and the oldest one
	// eventually times out.
	low   uint64
	ended []bool
}

// New begins a session. The caller should draw the client ID at random. An ID of 0 is not valid, and is replaced by
// 1.
func New(client uint64) *Session { return &Session{client: max(client, 1), low: 1} }

// Write represents one write of a session, including all its retries.
type Write struct {
	session  *Session
	sequence uint64
	stamped  *kvpb.Session
	forked   bool
}

// Begin starts a write with the next sequence number. The caller must call End on the result.
func (s *Session) Begin() *Write {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := &Write{session: s, sequence: s.low + uint64(len(s.ended))}
	s.ended = append(s.ended, false)
	return w
}

// Fork returns a copy of w with the same sequence number. A write that goes to several shards uses one copy for each
// shard. Each copy has its own timestamp, so Restamp can correct it for one shard without affecting the others.
//
// Call End on the original. On a copy, End does nothing.
func (w *Write) Fork() *Write { return &Write{session: w.session, sequence: w.sequence, forked: true} }

// Stamp returns the header by which a store recognises a retry of this write. The first call builds the header, and
// later calls reuse it, so that every attempt sends the same one.
func (w *Write) Stamp() *kvpb.Session {
	if w.stamped == nil {
		w.stampAt(uint64(time.Now().UnixMilli() + w.session.ahead.Load()))
	}
	return w.stamped
}

func (w *Write) stampAt(ms uint64) {
	s := w.session
	s.mu.Lock()
	low := s.low
	s.mu.Unlock()
	w.stamped = &kvpb.Session{Client: s.client, Sequence: w.sequence, AnsweredBelow: low, FirstSentMs: ms}
}

// Restamp gives the write a new timestamp after a store has refused it for clock skew. The argument is that store's
// current time. The next call of Stamp returns the new timestamp. Call Restamp only if all attempts so far were
// refused, and so had no effect.
func (w *Write) Restamp(nowMs uint64) {
	w.session.SyncClock(nowMs)
	// The session's offset would not do: before the retry, a shard with another time may change it again.
	w.stampAt(nowMs)
}

// SyncClock records how far the local clock is off, given a store's current time. The timestamps of later writes are
// corrected by that offset.
func (s *Session) SyncClock(nowMs uint64) { s.ahead.Store(int64(nowMs) - time.Now().UnixMilli()) }

// End declares that the write will not be retried.
func (w *Write) End() {
	if w.forked {
		return
	}
	s := w.session
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended[w.sequence-s.low] = true
	n := 0
	for n < len(s.ended) && s.ended[n] {
		n++
	}
	if n == 0 {
		return
	}
	s.low += uint64(n)
	if s.ended = s.ended[n:]; len(s.ended) == 0 {
		s.ended = nil // free the backing array
	}
}
