package watch

import (
	"math/rand/v2"
	"runtime"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
)

// sendEvents sends the events in as few messages as possible, and puts the resume token into the last message.
//
// While w.sink.Budget has little free memory, it sends small messages, which need no reservation. A large message
// might wait indefinitely, because other clients can hold that memory by not reading their responses.
func (w *watch) sendEvents(events []*event, token []byte, reachesTarget bool) error {
	for {
		n, bytes := fitting(events, maxMessageBytes)
		if bytes > freeMessageBytes && w.sink.Budget.Scarce() {
			n, bytes = fitting(events, freeMessageBytes)
		}
		if n == len(events) {
			w.catchingUp = w.catchingUp && !reachesTarget
			return w.sendMessage(events, bytes, token)
		}
		if err := w.sendMessage(events[:n], bytes, nil); err != nil {
			return err
		}
		events = events[n:]
	}
}

// fitting returns how many events fit in a message with the given limit in bytes, and their size. The first event is
// always included.
func fitting(events []*event, limit int) (n, bytes int) {
	for _, e := range events {
		if n > 0 && bytes+e.sentBytes() > limit {
			break
		}
		n++
		bytes += e.sentBytes()
	}
	return n, bytes
}

func (w *watch) sendMessage(events []*event, bytes int, token []byte) error {
	charged, err := w.reserve(bytes)
	if err != nil {
		return err
	}
	m := messages.Get().(*kvpb.WatchResponse)
	defer func() {
		clear(m.Changes)
		m.Changes, m.ResumeToken = m.Changes[:0], nil
		messages.Put(m)
	}()
	reads, d := w.fill(m, events)
	if d == nil {
		// Check the permissions last, because they may have been revoked while the steps above waited (F18).
		d = w.reading.Authorize()
	}
	if d != nil {
		w.sink.Budget.Release(charged)
		return kvpb.Error(d)
	}
	m.Changes = w.keys.PlainChanges(m.Changes)
	m.ResumeToken, m.CatchingUp = token, w.catchingUp
	m.WholeCommits, w.hasSent = w.wholeCommits && !w.hasSent, true
	m.StateBegins, m.StateComplete = w.stateBegins, w.incomplete && token != nil
	w.stateBegins, w.incomplete = false, w.incomplete && token == nil
	if err := w.send(m, charged); err != nil {
		return err
	}
	// The cache refers to the largest values only through weak pointers. Keep the values alive until the message is
	// sent, so that other watches find them in the cache meanwhile.
	runtime.KeepAlive(reads)
	w.hub.metrics.changes.Add(float64(len(events)))
	// Events with the cause STATE are not changes, but existing records that a watch sends when it starts. They were
	// already counted when they were read.
	if len(events) > 0 && events[0].change.Cause != kvpb.ChangeCause_CHANGE_CAUSE_STATE {
		w.countSent(len(events), bytes)
	}
	return nil
}

// countSent counts a message of changes in the load statistics, and against the client's rate quota.
func (w *watch) countSent(changes, bytes int) {
	if sample := w.hub.config.Sample; sample != nil {
		sample(w.caller, w.selection.span, w.selection.exact, changes, bytes)
	}
	if w.caller.Metered() {
		w.caller.ChargeResponse(bytes)
		w.caller.Pace(w.ctx)
	}
}

func (w *watch) send(m *kvpb.WatchResponse, charged int) error {
	if w.member.stream != nil {
		return w.member.send(m, charged)
	}
	return w.sink.Send(m, charged)
}

// reserve reserves the memory for a message from w.sink.Budget. If the budget is full, it waits, and fails after
// maxRoomWait. Waiting is normal: one large change may go to thousands of watches, whose messages may not all fit at
// the same time.
func (w *watch) reserve(bytes int) (charged int, err error) {
	if bytes <= freeMessageBytes {
		return 0, nil
	}
	b := w.sink.Budget
	bytes *= 1 + w.sink.Copies
	for wait, waited := 5*time.Millisecond, time.Duration(0); !b.TryAcquireSparing(bytes); wait = min(2*wait, 500*time.Millisecond) {
		if err := w.failure(); err != nil {
			return 0, err
		}
		if waited > maxRoomWait {
			return 0, kvpb.Error(w.hub.config.Calls.Dispatcher.Reject(dispatch.CauseUnreadResponses, 1000,
				"clients have not read %d MiB of responses, this router's maximum%s: resume the watch later", b.Limit()>>20, b.Explain()))
		}
		pause(w.ctx, wait/2+rand.N(wait))
		waited += wait
	}
	return bytes, nil
}

// fill adds the events' changes to a message. Events omit large values, so fill first reads those values from the
// stores, concurrently.
func (w *watch) fill(m *kvpb.WatchResponse, events []*event) ([]*valueRead, *kvpb.ErrorDetail) {
	var reads []*valueRead
	var deadline time.Time // one deadline for all reads, including the time that they wait to start
	for _, e := range events {
		if e.unread == 0 {
			continue
		}
		if reads == nil {
			deadline = time.Now().Add(w.hub.config.Timeout)
		}
		reads = append(reads, w.hub.readValue(e, deadline))
	}
	next := reads
	for _, e := range events {
		if e.unread == 0 {
			m.Changes = append(m.Changes, &e.change)
			continue
		}
		<-next[0].done
		switch read := next[0]; {
		case read.failure != nil:
			return nil, read.failure
		case !w.wholeCommits || !read.change.ValueOmitted:
			m.Changes = append(m.Changes, read.change)
		// A replaced record of the state is left out, because its replacement follows before the state is complete (F9).
		case e.change.Cause != kvpb.ChangeCause_CHANGE_CAUSE_STATE:
			return nil, w.valueGone(e)
		}
		next = next[1:]
	}
	return reads, nil
}
