package watch

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Sink receives the messages of one watch.
type Sink struct {
	// Budget is charged for large messages before their values are read.
	Budget *budget.Budget
	// Copies is how many copies of the values the function Send makes. The copies are charged to the field Budget
	// too.
	Copies int
	// Send sends one message. It may block, which makes only its own watch fall behind. The argument charged is a
	// number of bytes that Send must release from the field Budget. Send must not modify the message, or keep the
	// message or its token. It may keep the message's changes.
	Send func(m *kvpb.WatchResponse, charged int) error
}

// watch is one call of Hub.Watch, or one of the watches on a stream of Hub.Serve.
//
// Before it sends, a watch takes its queued changes and the positions after them under one lock. A token therefore
// resumes exactly after the changes that were sent before it (F10).
type watch struct {
	hub       *Hub
	selection selection
	keysOnly  bool
	wake      chan struct{}
	slot      int // slot is the watch's position in its list in Hub.index. The index's lock guards it.
	// member is unused unless the watch is on a shared stream. This field and the watch's parts are stored by value.
	// A change may go to thousands of watches, and a pointer would cost each of those watches a cache miss.
	member member

	mu    sync.Mutex
	parts []part // sorted by hash; only the watch's goroutine replaces the slice
	// cursors holds the cursor of each part. It is nil unless every part covers all hashes of its cursor. Watches may
	// share the slice.
	cursors     []*cursor
	behind      int     // counts the parts that do not get live delivery from a cursor
	ahead       []*part // includes all live parts that are beyond their cursors
	aheadRoom   [2]*part
	unbound     bool // some part has no cursor
	queue       []*event
	firstRoom   [2]*event // firstRoom is the initial storage for the fields queue and spare, which mostly hold one event.
	queuedBytes int
	tokenDue    bool
	err         error // why the watch must end, or nil

	// Only the goroutine that currently runs the watch uses the following fields.
	ctx      context.Context
	caller   *guard.Caller
	keys     *plainkeys.Keyspace // nil if the client uses full keys
	reading  guard.Reading
	sink     Sink
	issuer   issuer
	checksum uint32
	turn     int
	spare    []*event
	// ignoreContext unregisters the callback that fails the watch when ctx ends.
	ignoreContext func() bool
	releaseQuota  func()
	owner         string // the user who is charged for the watch's slot in Hub.slots
	// stateBegins is set until the first message of the initial state has been sent. The field incomplete is set
	// until the whole initial state has been sent.
	stateBegins, incomplete bool
	// catchingUp is set when the watch resumes from a token. It is cleared by the message that reports that the watch
	// has caught up (F20).
	catchingUp bool
	// hasTarget is set while the parts have yet to reach the positions that were passed to aimAt.
	hasTarget  bool
	lastToken  time.Time
	tokenTimer *tokenTimer // nil unless changes were sent after the last token
}

// Watch sends the changes that r selects to the sink, until ctx ends or there is an error. ctx must carry a
// guard.Caller. Once the sink has received a message with a resume token, the watch misses no later write.
func (h *Hub) Watch(ctx context.Context, r *kvpb.WatchRequest, sink Sink) error {
	w, d := h.open(ctx, r, sink, nil)
	if d != nil {
		return kvpb.Error(d)
	}
	err := w.start(r)
	for err == nil {
		if err = w.turns(); err == nil {
			<-w.wake
		}
	}
	return w.close(err)
}

// open admits a watch, without waiting. The caller must close the watch. If the argument stream is not nil, sink.Send
// may be nil.
func (h *Hub) open(ctx context.Context, r *kvpb.WatchRequest, sink Sink, stream *shared) (*watch, *kvpb.ErrorDetail) {
	keys, d := guard.From(ctx).Keyspace("watch")
	if d == nil {
		r, d = keys.FullWatch(r)
	}
	if d != nil {
		return nil, d
	}
	selected, d := selectionOf(r, keys)
	if d != nil {
		return nil, d
	}
	w := h.newWatch(ctx, selected, sink, stream)
	w.keysOnly, w.keys = r.KeysOnly, keys
	if d := w.admit(r); d != nil {
		return nil, d
	}
	w.ignoreContext = context.AfterFunc(ctx, func() { w.fail(ctx.Err()) })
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

func (w *watch) admit(r *kvpb.WatchRequest) *kvpb.ErrorDetail {
	if d := w.reading.Authorize(); d != nil {
		return d
	}
	if d := w.caller.Charge(func() (string, int, int) { return "watch", 1, r.SizeVT() }); d != nil {
		return d
	}
	c := &w.hub.config
	table, d := c.Dispatcher.Routes()
	if d != nil {
		return d
	}
	w.issuer = issuer{cluster: table.Cluster, mac: w.reading.NamespaceMAC()}
	if w.releaseQuota, d = w.caller.OpenWatch("watch"); d != nil {
		return d
	}
	w.owner = w.caller.Owner()
	if !w.hub.slots.TryAcquire(w.owner, 1) {
		w.releaseQuota()
		return c.Dispatcher.Reject(dispatch.CauseWatches, 1000, "this router allows %d watches%s: close some, ask another router, or raise --max-watches",
			c.Account.Limit(int64(c.MaxWatches)), w.hub.slots.Explain(w.owner, "watches"))
	}
	if !w.hub.index.add(w) {
		w.releaseSlot()
		return shuttingDown()
	}
	return nil
}

// releaseSlot frees the watch's share of the quota on watches, and its slot in Hub.slots.
func (w *watch) releaseSlot() {
	w.releaseQuota()
	w.hub.slots.Release(w.owner, 1)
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
	w.queue = nil
	return err
}

// turns alternately catches up on missed changes and sends the queue, until the watch is idle.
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
	// reachesTarget is set if this delivery completes the initial state, or brings a resumed watch up to date.
	reachesTarget bool
}

// flush sends what is queued, and a token if one is due.
func (w *watch) flush() error {
	now := time.Now()
	w.mu.Lock()
	due := w.take(now)
	w.mu.Unlock()
	return w.deliver(due)
}

// take empties the queue into a delivery, and adds a token if one is due. The caller must hold mu.
func (w *watch) take(now time.Time) delivery {
	due := delivery{at: now, ending: w.err}
	if w.err != nil && kvpb.DetailOf(w.err).GetReason() != kvpb.Reason_REASON_SHUTTING_DOWN {
		return due
	}
	due.events = w.queue
	w.queue, w.queuedBytes = w.spare, 0
	w.reviewAhead()
	if w.hasTarget && !slices.ContainsFunc(w.parts, func(p part) bool { return !p.verified || p.version < p.until }) {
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

// takeSmall is like w.take, but succeeds only if the watch is up to date and sending will not have to wait for a
// value, for memory or for a quota. Unlike w.take, it locks mu itself.
func (w *watch) takeSmall(now time.Time) (due delivery, small bool) {
	if w.caller.Metered() {
		return due, false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.behind > 0 || w.queuedBytes > freeMessageBytes || slices.ContainsFunc(w.queue, func(e *event) bool { return e.unread > 0 }) {
		return due, false
	}
	return w.take(now), true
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

// wantsToken reports whether the next delivery should carry a token. The caller must hold mu.
func (w *watch) wantsToken(hasChanges bool, now time.Time) bool {
	if w.incomplete {
		return !w.hasTarget
	}
	return w.tokenDue || w.err != nil || hasChanges && (len(w.parts) == 1 || now.Sub(w.lastToken) >= tokenEvery)
}

// Watches borrow the buffers for a token and a message while they send. A change may go to thousands of watches,
// and buffers of their own would not be in the CPU's cache.
var (
	tokenBuffers = sync.Pool{New: func() any { return new([]byte) }}
	messages     = sync.Pool{New: func() any { return new(kvpb.WatchResponse) }}
)

// token encodes the current positions into a buffer from tokenBuffers. The caller must hold mu.
func (w *watch) token() *[]byte {
	buffer := tokenBuffers.Get().(*[]byte)
	b := w.appendMarks(beginToken(*buffer, w.issuer.cluster, w.checksum, len(w.parts)))
	w.issuer.sign(w.selection.hashes.First, b)
	*buffer = endToken(b)
	return buffer
}

// appendMarks appends the position of each part to a token. If all parts have the positions of their cursors, it
// reads the cursors instead. The shared cursors are in the CPU's cache, whereas the parts of thousands of watches are
// not. The caller must hold mu.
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
