package sim

import "github.com/miruvor/miruvor/proto/kvpb"

// clientSession numbers a simulated client's writes, so that a retried write takes effect only once. It assumes that
// the client has at most one write in flight.
type clientSession struct{ client, sequence uint64 }

// stamp adds the client's session and its next sequence number to a write, which makes retries safe. It leaves 30% of
// the writes without a session.
func (s *clientSession) stamp(w *World, o *operation) {
	if o.kind == get || o.kind == scan || w.odds(0.3) {
		return
	}
	s.sequence++
	o.session = &kvpb.Session{
		Client: s.client, Sequence: s.sequence, AnsweredBelow: s.sequence, FirstSentMs: w.clock(),
	}
}

// retryTimeout is how long the client retries an operation. It is longer with a session, which makes retries safe.
func (o *operation) retryTimeout() Time {
	if o.session != nil {
		return 3 * deadline
	}
	return deadline
}
