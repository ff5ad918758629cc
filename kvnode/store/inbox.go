package store

import (
	"context"
	"slices"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/spare"
	"github.com/miruvor/miruvor/kvnode/transport"
)

// event is a notification that a worker handles on its own goroutine. A worker never refuses an event. Events need no
// limit, because each stems from work that is already in progress.
//
// An event that holds a request or a view must also have a method named "abandon". If the store stops before the
// event is handled, that method releases what the event holds.
//
// These are the events, by sender:
//
//	Store.Execute creation, discard, instruction, sealRequest
//	Store         depart, suspected, unreachable
//	applier       applied, created, dropped, keysWritten, pinTaken,
//	              excerptApply, locksLoaded, queueHasRoom, snapshotInstalled
//	recorder      damageCleared, spanRecorded, voteRecorded
//	both of them  phaseReached, sealWritten
//	log syncer    logSync, and after it imagePersisted, replies, spanWritten
//	state syncer  stateSynced
//	spiller       spillRead
//	other workers pageShared
//	readers       expiryAwaited, leaseExpired
//	proposals     expiryCommitted, heldWriteEnded, preparesEnded, evictionStep, writeLocked,
//	              precedenceBegan, precedenceEnded, writeRefused, stepEnded, finishUnfinished
//	repairs       copySettled, damageFound, machineStopped, runsDropped
//	any loop      callback, settlePoint
//	reply budget  writeReserved
//	snapshots     snapshotObsolete, snapshotSent, snapshotStaged
type event interface{ handle(w *worker) }

// lanes holds the input for one turn of a worker, with a separate list (a lane) for each kind of input.
type lanes struct {
	events   []event
	messages []transport.Envelope
	requests []*Request
	ticked   bool
}

// inbox is the only way into a worker. It always accepts events. When it is full it drops Raft
// messages, which Raft resends, and refuses requests.
type inbox struct {
	signal signal
	// turnBytes bounds the total size of the large Raft messages that the worker takes in one turn.
	turnBytes int

	mu           sync.Mutex
	waiting      lanes
	messageBytes int
	closed       bool
}

func newInbox(turnBytes int) inbox { return inbox{signal: newSignal(), turnBytes: turnBytes} }

func (b *inbox) post(events ...event) {
	b.mu.Lock()
	b.waiting.events = append(b.waiting.events, events...)
	b.mu.Unlock()
	b.signal.notify()
}

// tick tells the worker that a Raft tick is due. It only sets a flag, so a busy worker skips ticks instead of
// catching up later. That is intended. A burst of late ticks would time out peers whose messages are still waiting in
// the inbox (R17).
func (b *inbox) tick() {
	b.mu.Lock()
	b.waiting.ticked = true
	b.mu.Unlock()
	b.signal.notify()
}

// deliver queues messages and returns how many it dropped.
func (b *inbox) deliver(messages []transport.Envelope) (dropped int) {
	b.mu.Lock()
	for i := range messages {
		size := messages[i].Message.Size()
		if len(b.waiting.messages) >= maxMessages || b.messageBytes+size > maxMessageBytes {
			dropped++
			continue
		}
		b.messageBytes += size
		b.waiting.messages = append(b.waiting.messages, messages[i])
	}
	b.mu.Unlock()
	b.signal.notify()
	return dropped
}

// submit queues requests and returns those it refuses.
func (b *inbox) submit(requests []*Request) (refused []*Request) {
	b.mu.Lock()
	room := max(0, maxRequests-len(b.waiting.requests))
	if b.closed {
		room = 0
	}
	if room < len(requests) {
		requests, refused = requests[:room], requests[room:]
	}
	b.waiting.requests = append(b.waiting.requests, requests...)
	b.mu.Unlock()
	b.signal.notify()
	return refused
}

// submitReserved queues a request even if the inbox already holds maxRequests requests. The request must end a
// transaction or come from a modest tenant, because both kinds have their own limits.
func (b *inbox) submitReserved(r *Request) bool {
	b.mu.Lock()
	open := !b.closed
	if open {
		b.waiting.requests = append(b.waiting.requests, r)
	}
	b.mu.Unlock()
	b.signal.notify()
	return open
}

// drain moves the waiting input into l, and reuses l's old slices for later input. It takes only about turnBytes of
// large Raft messages, and leaves the others for later turns (see deferLarge).
func (b *inbox) drain(l *lanes) {
	*l = lanes{events: spare.Reset(l.events), messages: spare.Reset(l.messages), requests: spare.Reset(l.requests)}
	b.mu.Lock()
	defer b.mu.Unlock()
	*l, b.waiting = b.waiting, *l
	if b.messageBytes <= b.turnBytes {
		b.messageBytes = 0
		return
	}
	b.deferLarge(l)
	if len(b.waiting.messages) > 0 {
		b.signal.notify()
	}
}

// deferLarge keeps a turn short. It leaves about turnBytes of large Raft messages in l, the turn's input. The other
// large messages go back into the inbox.
//
// A deferred message also holds back all later messages for the same shard. If they overtook it, Raft would assume
// that it was lost. Heartbeats are never deferred, because a delay could trigger an election.
func (b *inbox) deferLarge(l *lanes) {
	var taken, left int
	little := b.turnBytes / 16
	late := map[ident.ShardID]bool{}
	now := l.messages[:0]
	for _, m := range l.messages {
		size := m.Message.Size()
		large := size > little && taken > 0 && taken+size > b.turnBytes
		if (large || late[m.Shard]) && m.Message.Type != raftpb.MsgHeartbeat {
			late[m.Shard] = true
			b.waiting.messages = append(b.waiting.messages, m)
			left += size
			continue
		}
		if size > little {
			taken += size
		}
		now = append(now, m)
	}
	clear(l.messages[len(now):])
	l.messages = now
	b.messageBytes = left
}

// extractFinished removes and returns the events that report a newly created replica or an installed snapshot. A
// stopping store must still handle these events.
func (b *inbox) extractFinished() (all []event) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting.events = slices.DeleteFunc(b.waiting.events, func(e event) bool {
		switch e.(type) {
		case *created, *snapshotInstalled:
			all = append(all, e)
			return true
		}
		return false
	})
	return all
}

// close refuses all later requests.
func (b *inbox) close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
}

// mailbox is the queue of a loop with one kind of input. It has no limit of its own, so its senders must bound what
// they post.
type mailbox[T any] struct {
	signal signal

	mu    sync.Mutex
	items []T
}

func newMailbox[T any]() mailbox[T] { return mailbox[T]{signal: newSignal()} }

func (m *mailbox[T]) post(items ...T) {
	m.mu.Lock()
	m.items = append(m.items, items...)
	m.mu.Unlock()
	m.signal.notify()
}

// drain returns the waiting items. The mailbox reuses the memory of the given slice for later items.
func (m *mailbox[T]) drain(former []T) []T {
	former = spare.Reset(former)
	m.mu.Lock()
	items := m.items
	m.items = former
	m.mu.Unlock()
	return items
}

// signal wakes a loop. Notifications before the next wait count as one.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (b signal) notify() {
	select {
	case b <- struct{}{}:
	default:
	}
}

// wait blocks until a notification. It returns false when ctx ends.
func (b signal) wait(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-b:
		return true
	}
}
