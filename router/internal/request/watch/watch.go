package watch

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Sink receives the messages of one watch.
type Sink struct {
	// Budget limits the memory of large messages. A watch reserves that memory before it reads the message's values.
	Budget *budget.Budget
	// Copies says how many times Send copies each value. The watch reserves memory from Budget for those copies too.
	Copies int
	// Send sends one message. It may block, which delays only this watch. The argument "charged" is how many bytes
	// the watch has reserved from Budget for the message. Send must release them.
	//
	// Send must not modify the message. The watch reuses the message and its resume token, so Send must not keep them
	// either. Only the individual changes may be kept.
	Send func(m *kvpb.WatchResponse, charged int) error
}

// watch is one call of Hub.Watch, or one of the watches on a stream of Hub.Serve.
//
// A watch empties its queue of changes and builds its resume token in one critical section. A token therefore resumes
// exactly after the changes that were sent before it (F10).
type watch struct {
	hub          *Hub
	selection    selection
	keysOnly     bool
	wholeCommits bool
	internal     bool // the watch is the router's own, and takes none of Hub.slots
	wake         chan struct{}
	// slot is the watch's position among the watches of the same key or prefix in Hub.index. The index's lock guards
	// it.
	slot int
	// member holds the extra state of a watch that shares a gRPC stream with other watches. It is not a pointer, to
	// save a CPU cache miss. That matters because one change may go to thousands of watches.
	member member

	mu sync.Mutex
	// parts holds the watch's progress in each hash range, sorted by hash. Only the watch's goroutine replaces the
	// slice.
	parts []part
	// cursors holds one cursor per shard. Building a resume token from this slice is faster than from w.parts.
	//
	// The slice is nil unless the watch covers every shard, with exactly one part in each. Several watches may share
	// it.
	cursors []*cursor
	behind  int // the number of hash ranges in which the watch is still catching up
	// ahead lists the hash ranges in which the watch may be ahead of the cursor. While the list is not empty, resume
	// tokens cannot simply use the cursors' positions. Only ranges that have caught up need to be listed.
	ahead     []*part
	aheadRoom [2]*part
	// unbound is true if a cursor has stopped, for example after a split. The watch must then call w.bind to get new
	// cursors.
	unbound bool
	queue   []*event
	// firstRoom is the initial backing array of w.queue and w.spare, each of which usually holds just one event.
	firstRoom   [2]*event
	queuedBytes int
	// backlogBytes is what a [member] holds of Hub.buffers for its queue and its goroutine.
	backlogBytes int
	tokenDue     bool
	err          error // why the watch must end, or nil

	// Only the goroutine that currently runs the watch uses the following fields.
	ctx    context.Context
	caller *guard.Caller
	// The field "keys" converts stored keys to the form that the client sees, without the namespace and database
	// prefix. It is nil if the client has selected neither a namespace nor a database.
	keys     *plainkeys.Keyspace
	reading  guard.Reading
	sink     Sink
	issuer   issuer
	checksum uint32
	rotation int
	spare    []*event
	// ignoreContext unregisters the callback that fails the watch when ctx ends.
	ignoreContext func() bool
	releaseQuota  func()
	owner         string // the user to whom this watch is counted, in the router's limit on watches
	fixedBytes    int    // what the watch holds of Hub.buffers from its start to its end
	// A new watch can begin by sending its initial state.
	//   - stateBegins is true until the state's first message is sent.
	//   - "incomplete" is true until the state's last message is sent.
	stateBegins, incomplete bool
	// catchingUp is true while a resumed watch is still sending the changes that the client has missed. Each message
	// passes this flag on to the client (F20).
	catchingUp bool
	// hasTarget is true while a starting watch works towards the shard versions that w.aimAt has set. Once the watch
	// has reached those versions, it tells its client that it is up to date.
	hasTarget bool
	hasSent   bool // set once the first message is built
	commit    openCommit
	lastToken time.Time
	// tokenTimer reminds the watch to send a resume token. It is nil unless the watch has sent changes since its last
	// token.
	tokenTimer *tokenTimer
}

// Watch runs one watch. The request says which keys to watch, and the sink receives their changes. Watch returns when
// ctx ends or an error occurs. ctx must carry a guard.Caller.
//
// Once the sink has received a message with a resume token, the watch misses no later write.
func (h *Hub) Watch(ctx context.Context, r *kvpb.WatchRequest, sink Sink) error {
	w, d := h.open(ctx, r, sink, nil)
	if d != nil {
		return kvpb.Error(d)
	}
	return w.run(r)
}

func (w *watch) run(r *kvpb.WatchRequest) error {
	err := w.start(r)
	for err == nil {
		if err = w.turns(); err == nil {
			<-w.wake
		}
	}
	return w.close(err)
}

// open validates and admits a new watch, without waiting. The caller must close the watch. "stream" is nil unless the
// watch shares a stream with others, in which case sink.Send may be nil.
func (h *Hub) open(ctx context.Context, r *kvpb.WatchRequest, sink Sink, stream *shared) (*watch, *kvpb.ErrorDetail) {
	o := &opening{WatchRequest: r}
	call, d := watchKeys.Admit(ctx, h.config.Calls, o)
	if d != nil {
		return nil, d
	}
	w := h.newWatch(call.Context, o.selected, sink, stream)
	w.keysOnly, w.wholeCommits, w.keys = r.KeysOnly, r.WholeCommits, call.Keys
	if d := w.admit(); d != nil {
		return nil, d
	}
	if r.WholeCommits && len(r.Key) == 0 {
		w.caller.NoteRange(guard.WholeCommitWatches, o.selected.span)
	}
	return w, nil
}

func (h *Hub) newWatch(ctx context.Context, selected selection, sink Sink, stream *shared) *watch {
	w := &watch{
		hub: h, selection: selected, wake: make(chan struct{}, 1), tokenDue: true,
		ctx: ctx, caller: guard.From(ctx), sink: sink, checksum: selected.checksum(),
	}
	w.queue, w.spare = w.firstRoom[:0:1], w.firstRoom[1:1]
	w.ahead = w.aheadRoom[:0]
	w.member.stream, w.member.watch = stream, w
	w.reading = w.caller.Reading("watch", selected.span)
	return w
}

func (w *watch) admit() *kvpb.ErrorDetail {
	if d := w.reading.Authorize(); d != nil {
		return d
	}
	c := &w.hub.config
	table, d := c.Calls.Dispatcher.Routes()
	if d != nil {
		return d
	}
	w.issuer = issuer{cluster: table.Cluster, mac: w.reading.NamespaceMAC()}
	if w.releaseQuota, d = w.caller.OpenWatch("watch"); d != nil {
		return d
	}
	w.owner = w.caller.Sharer()
	if d := w.acquireSlot(len(table.Routes())); d != nil {
		w.releaseQuota()
		return d
	}
	if !w.hub.index.add(w) {
		w.releaseSlot()
		return shuttingDown()
	}
	if w.isWide() {
		// The watches that start together are all added before one of them binds, so cursors widen their filters once.
		w.hub.wide.add(&w.selection)
	}
	ctx := w.ctx
	w.ignoreContext = context.AfterFunc(ctx, func() { w.fail(ctx.Err()) })
	return nil
}

// close ends a watch that has failed with err, and returns the error for its client.
func (w *watch) close(err error) error {
	w.ignoreContext()
	if w.ctx.Err() != nil {
		err = w.ctx.Err()
	}
	w.hub.metrics.end(err)
	w.releaseSlot()
	w.hub.index.remove(w)
	w.tokenTimer.stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unbind(w.parts)
	if w.isWide() {
		w.hub.wide.remove(&w.selection)
	}
	w.queue = nil
	w.setBacklog(0)
	return err
}

// The method "turns" runs the watch until it is idle. Each iteration queues some missed changes, and then sends the
// queue to the client.
func (w *watch) turns() error {
	for {
		more, d := w.catchUp(maxReplayBytes)
		if d != nil {
			return kvpb.Error(d)
		}
		if err := w.flush(); err != nil || !more {
			return err
		}
	}
}

// delivery is what a watch takes from its queue and sends at one time.
type delivery struct {
	at     time.Time
	events []*event
	token  *[]byte // the resume token in a buffer from tokenBuffers; nil if no token is due
	ending error   // if set, the watch ends with this error after the events
	// reachesTarget is true if these events bring a starting watch up to date. A new watch has then sent all existing
	// records. A resumed watch has sent all changes that its client missed.
	reachesTarget bool
}

// flush sends the queued changes, and a resume token if one is due.
func (w *watch) flush() error {
	now := time.Now()
	w.mu.Lock()
	due := w.take(now)
	w.mu.Unlock()
	return w.deliver(due)
}

// take removes and returns the queued changes, together with a resume token if one is due. The caller must hold mu.
func (w *watch) take(now time.Time) delivery {
	due := delivery{at: now, ending: w.err}
	if w.err != nil && kvpb.DetailOf(w.err).GetReason() != kvpb.Reason_REASON_SHUTTING_DOWN {
		return due
	}
	due.events = w.queue
	w.queue, w.queuedBytes = w.spare, 0
	w.reviewAhead()
	if w.hasTarget && !w.commit.isOpen() && !slices.ContainsFunc(w.parts, func(p part) bool { return !p.verified || p.version < p.until }) {
		w.hasTarget = false
		w.tokenDue = true
		due.reachesTarget = true
	}
	if w.wantsToken(len(due.events) > 0, now) {
		due.token = w.token()
		w.tokenDue = false
	}
	return due
}

// takeSmall takes the queued changes, but only if they are small and can be sent without waiting. It returns false if
// the watch is still catching up, or might have to wait for a large value, for memory or for a rate quota. Unlike
// w.take, it locks mu itself.
func (w *watch) takeSmall(now time.Time) (due delivery, small bool) {
	if w.caller.Metered() {
		return due, false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.behind > 0 || w.queuedBytes > freeMessageBytes || slices.ContainsFunc(w.queue, func(e *event) bool { return e.unread > 0 }) {
		return due, false
	}
	due = w.take(now)
	w.setBacklog(w.queuedBytes - freeQueueBytes)
	return due, true
}

func (w *watch) deliver(due delivery) error {
	var token []byte
	if due.token != nil {
		token = *due.token
		defer tokenBuffers.Put(due.token)
	}
	if len(due.events) > 0 || token != nil {
		if err := w.sendEvents(due.events, token, due.reachesTarget); err != nil {
			return err
		}
		w.scheduleToken(token != nil, due.at)
	}
	clear(due.events)
	w.spare = due.events[:0]
	return due.ending
}

// wantsToken reports whether to send a resume token with the next message. The caller must hold mu.
func (w *watch) wantsToken(hasChanges bool, now time.Time) bool {
	if w.commit.isOpen() {
		return false
	}
	if w.incomplete {
		return !w.hasTarget
	}
	// The clients deliver whole commits only with a token, so that a resumed watch repeats none.
	return w.tokenDue || w.err != nil || (hasChanges && (len(w.parts) == 1 || w.wholeCommits || now.Sub(w.lastToken) >= tokenEvery))
}

// These pools hold the buffers in which watches build resume tokens and messages. With the pools, thousands of
// watches reuse a few buffers, which stay in the CPU's cache. One buffer per watch would cause cache misses.
var (
	tokenBuffers = sync.Pool{New: func() any { return new([]byte) }}
	messages     = sync.Pool{New: func() any { return new(kvpb.WatchResponse) }}
)

// token builds the watch's current resume token, in a buffer from the pool tokenBuffers. The caller must hold mu.
func (w *watch) token() *[]byte {
	buffer := tokenBuffers.Get().(*[]byte)
	b := w.appendMarks(beginToken(*buffer, w.issuer.cluster, w.checksum, len(w.parts)))
	*buffer = w.issuer.issue(w.selection.hashes.First, b)
	return buffer
}

// appendMarks appends the watch's position in each hash range to a resume token. The caller must hold mu.
//
// If the watch is exactly level with the cursors, appendMarks uses the cursors' positions. That is faster, because the
// shared cursors are already in the CPU's cache.
func (w *watch) appendMarks(b []byte) []byte {
	if w.cursors == nil || w.behind > 0 || len(w.ahead) > 0 {
		for i := range w.parts {
			p := &w.parts[i]
			b = appendMark(b, mark{p.hashes, p.reached()})
		}
		return b
	}
	for _, c := range w.cursors {
		b = appendMark(b, mark{c.hashes, *c.position.Load()})
	}
	return b
}

// scheduleToken makes sure that a resume token follows the changes just sent, unless their message already carried a
// token.
func (w *watch) scheduleToken(hadToken bool, now time.Time) {
	switch {
	case hadToken:
		w.lastToken = now
		w.tokenTimer.stop()
		w.tokenTimer = nil
	case w.tokenTimer == nil:
		w.tokenTimer = w.hub.tokenTimers.start(w, now)
	}
}

func (w *watch) requestToken() {
	w.mu.Lock()
	w.tokenDue = true
	w.mu.Unlock()
	w.notify()
}

// fail ends the watch. Only the first error counts.
func (w *watch) fail(err error) {
	w.mu.Lock()
	if w.err == nil {
		w.err = err
	}
	w.mu.Unlock()
	w.notify()
}

func (w *watch) failure() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}

// notify wakes the watch, so that it looks for work.
func (w *watch) notify() {
	if w.member.stream != nil && w.member.wake() {
		return
	}
	select {
	case w.wake <- struct{}{}:
	default:
	}
}
