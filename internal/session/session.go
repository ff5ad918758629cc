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

// Session is the identity under which writes are sent.
type Session struct {
	client uint64
	// ahead is by how many milliseconds the cluster's time is ahead of the local clock.
	ahead atomic.Int64

	mu sync.Mutex
	// ended[i] reports whether the write with sequence number low+i has ended. All writes with a number below the
	// field low have ended. The slice's length is bounded by the limit on writes in flight and by the timeout of the
	// oldest write.
	low   uint64
	ended []bool
}

// New begins a session. The caller should draw the client ID at random. An ID of 0 is not valid, and is replaced by
// 1.
func New(client uint64) *Session { return &Session{client: max(client, 1), low: 1} }

// Write is one write of a session, over all its attempts.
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

// Fork returns a copy of w for one shard, when a write goes to several shards at once. The copy has the same sequence
// number but its own header (see Stamp). Calling End on the copy does nothing: the write lasts until w ends.
func (w *Write) Fork() *Write { return &Write{session: w.session, sequence: w.sequence, forked: true} }

// Stamp returns the session header to send with every attempt of the write. The first call builds the header, and
// later calls reuse it.
func (w *Write) Stamp() *kvpb.Session {
	if w.stamped == nil {
		s := w.session
		s.mu.Lock()
		low := s.low
		s.mu.Unlock()
		w.stamped = &kvpb.Session{
			Client: s.client, Sequence: w.sequence, AnsweredBelow: low,
			FirstSentMs: uint64(time.Now().UnixMilli() + s.ahead.Load()),
		}
	}
	return w.stamped
}

// Restamp makes the next call of Stamp build a new session header, based on the time that a store has reported. It is
// allowed only if all attempts so far were refused, and so had no effect.
func (w *Write) Restamp(nowMs uint64) {
	w.session.SyncClock(nowMs)
	w.stamped = nil
}

// SyncClock adopts a store's time for later writes.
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
