package resp

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// awaitAll waits for all responses of the batch, so that the replies can be sent together. It gives up after
// coalesceDelay, so that a slow command does not hold up the earlier replies. If the batch has only one command,
// awaitAll waits without a limit.
func (b *batch) awaitAll() {
	if b.missing.Load() == 0 {
		return
	}
	if len(b.calls) == 1 {
		b.awaitStarted()
		return
	}
	b.timer.Reset(coalesceDelay)
	defer b.timer.Stop()
	for b.missing.Load() > 0 {
		select {
		case <-b.completed:
		case <-b.timer.C:
			return
		}
	}
}

func (b *batch) awaitStarted() {
	for b.missing.Load() > 0 {
		<-b.completed
	}
}

// await waits for the response to one request. It first starts further requests, so that the maximum number is in
// flight.
func (b *batch) await(w *wire.Writer, r ref) *kvpb.Response {
	s := r.slot
	b.start(s.at + window)
	response := b.awaitResponse(s)
	switch {
	case s.reads != nil:
		return b.nthRead(w, s, response, r.nth)
	case s.merged != nil:
		return b.nthWrite(s, response, r.nth)
	}
	return response
}

func (b *batch) awaitResponse(s *slot) *kvpb.Response {
	if s.response.Load() == nil {
		b.flush()
		b.wakeOnEach.Store(true)
		for s.response.Load() == nil {
			<-b.completed
		}
		b.wakeOnEach.Store(false)
		b.waited = true
	}
	return s.response.Load()
}
