package client

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Watch selects the keys for [Client.Watch]. Set at most one of these: the field Key, the field Prefix, or the fields
// Start and End. The zero value selects all keys.
type Watch struct {
	Key, Prefix []byte
	// Start is inclusive and End exclusive; empty means unbounded.
	Start, End []byte
	// WithState makes the watch begin with the current records of all watched keys, between [EventReset] and
	// [EventReady]. If the watch later cannot resume, it yields all current records again, instead of failing with
	// [ErrHistoryGone].
	WithState bool
	// ResumeToken continues an earlier watch of the same keys, after the event that carried this token.
	ResumeToken []byte
	// KeysOnly leaves the values out.
	KeysOnly bool
	// WithTypes yields a write of a collection or a long string with its Type and a nil Value. Without this or
	// KeysOnly, such a write ends the watch with [ErrWrongType].
	WithTypes bool
	// ReportOutages makes the watch also yield [EventInterrupted] and [EventCaughtUp]. Between these two events, the
	// caller's view of the keys may be out of date.
	ReportOutages bool
}

// EventKind says what an [Event] reports.
type EventKind int

const (
	// EventPut reports a write, and carries the key's new record. If the value is left out (Record.ValueOmitted),
	// another event for the same key follows later. [Client.WatchCommits] leaves no value out.
	EventPut EventKind = iota + 1
	// EventDelete and EventExpire report that a key was deleted or has expired. They carry the key, and the version
	// at which it was removed, but not the former value.
	EventDelete
	EventExpire
	// EventReset announces that the watch will now yield the current record of every watched key. The caller must
	// discard any records that it has kept from earlier events.
	EventReset
	// EventReady says that the watch is established. From here on, the watch reports every write. If Watch.WithState
	// is set, the keys' current records come before this event.
	EventReady
	// EventProgress only carries a new ResumeToken. No such event comes during an outage.
	EventProgress
	// EventInterrupted reports that an outage has begun, and Event.Cause says why. Until [EventCaughtUp], some
	// changes may be missing. Changes from available shards can still arrive. This event is yielded only if
	// Watch.ReportOutages is set.
	EventInterrupted
	// EventCaughtUp reports that the watch is up to date after an outage, or after a start from a ResumeToken. All
	// shards have answered, and every write that was acknowledged before the watch reconnected has been yielded. This
	// event is yielded only if Watch.ReportOutages is set.
	EventCaughtUp
)

// String is the kind's name in lower case, such as "put".
func (k EventKind) String() string {
	if k < EventPut || k > EventCaughtUp {
		return "unknown"
	}
	return [...]string{"put", "delete", "expire", "reset", "ready", "progress", "interrupted", "caught_up"}[k-EventPut]
}

// Event reports a change of a key, or a change in the state of the watch itself.
type Event struct {
	Kind EventKind
	Record
	// Command says how a collection has changed, with the name that Redis's keyspace notifications use, such as
	// "hset". The event does not carry the collection's elements: read them with [Client.Dump].
	Command string
	// ResumeToken lets a new watch resume exactly after this event. Not every event has a token, but each change is
	// followed by a token within a second.
	ResumeToken []byte
	// Cause is the error that has interrupted the watch, in an [EventInterrupted].
	Cause error
}

// ErrHistoryGone means that a watch cannot continue without missing changes, because the cluster no longer has them.
// Start a new watch that has WithState set and no ResumeToken.
var ErrHistoryGone = errors.New("history gone")

// Watch yields the changes of the selected keys, until ctx ends or the caller leaves its loop. Each change comes
// once, and the changes of one key come in order.
//
// Once a router has answered, the watch reconnects after any outage, however long. It logs each outage to
// Options.Log, and also yields an event if Watch.ReportOutages is set.
//
// The watch yields an error only if it cannot go on, and then ends. That error is the context's error,
// [ErrHistoryGone], [ErrWrongType] (see Watch.WithTypes), or a refusal such as PERMISSION_DENIED.
//
// The watch begins with the caller's loop, and reports every write after [EventReady]. To write first and read the
// events later, use [Client.StartWatch]. To get whole transactions and every value, use [Client.WatchCommits].
func (c *Client) Watch(ctx context.Context, w Watch) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		s := c.newWatcher(w)
		s.follow(ctx, yield, s.deliver)
	}
}

// StartWatch is like [Client.Watch], but returns once the watch is established, so the watch reports every write that
// follows the call. Its events can be ranged over once. It ends with that loop, or with ctx.
func (c *Client) StartWatch(ctx context.Context, w Watch) (iter.Seq2[Event, error], error) {
	s := c.newWatcher(w)
	if err := s.establish(ctx); err != nil {
		return nil, err
	}
	return func(yield func(Event, error) bool) { s.resume(ctx, yield, s.deliver) }, nil
}

// watcher holds the state of one watch, across its reconnects.
type watcher struct {
	client  *Client
	yield   func(Event, error) bool
	request *kvpb.WatchRequest
	router  *endpoint // the router that the last attempt used
	token   *token    // the authentication token that the last attempt sent
	since   time.Time // when Watch was called

	// connect leaves these for run.
	subscription *subscription
	first        *kvpb.WatchResponse
	// claim takes over the subscription of an established watch. It succeeds once, and only until the context ends.
	claim func() bool

	needsValues   bool // the caller would take a collection for an empty string
	reportOutages bool
	interrupted   time.Time // when the current outage began; zero if there is no outage
	behind        bool      // true while the watch has yet to catch up after an outage, or after resuming from a token

	established bool // set once a router has answered
	ready       bool // set if EventReady has been yielded since the last EventReset
	attempts    int  // failed attempts since the watch was last up to date

	// After a reconnect, the router resends all changes since the last resume token. These maps let the watch skip
	// the duplicates. For each key, they hold the newest version that has arrived since that token. "recent" covers
	// the current stream, and "repeats" covers earlier streams.
	recent, repeats map[string]uint64
}

func (c *Client) newWatcher(w Watch) *watcher {
	request := proto.CloneOf(&kvpb.WatchRequest{
		Key: w.Key, Prefix: w.Prefix, Start: w.Start, End: w.End, WithState: w.WithState, ResumeToken: w.ResumeToken, KeysOnly: w.KeysOnly,
	})
	return &watcher{
		client: c, request: request, since: time.Now(), needsValues: !w.KeysOnly && !w.WithTypes, reportOutages: w.ReportOutages,
		behind: len(w.ResumeToken) > 0,
	}
}

// establish starts the watch ahead of the caller's loop, which must then call resume.
func (s *watcher) establish(ctx context.Context) error {
	if failed := s.retry(ctx, func() error { return s.connect(ctx) }); failed != nil {
		return failed
	}
	s.claim = context.AfterFunc(ctx, s.subscription.close)
	return nil
}

// resume is follow for an established watch.
func (s *watcher) resume(ctx context.Context, yield func(Event, error) bool, deliver func(*kvpb.WatchResponse) bool) {
	switch {
	case s.claim():
		s.follow(ctx, yield, deliver)
	case ctx.Err() != nil:
		yield(Event{}, explain(ctx, ctx.Err()))
	default:
		yield(Event{}, invalid("the watch has ended with its first loop: start another one, with the last ResumeToken"))
	}
}

// follow passes the watch's messages to deliver until that returns false. It yields outages and the final error.
func (s *watcher) follow(ctx context.Context, yield func(Event, error) bool, deliver func(*kvpb.WatchResponse) bool) {
	s.yield = yield
	if failed := s.retry(ctx, func() error { return s.run(ctx, deliver) }); failed != nil {
		yield(Event{}, failed)
	}
}

// retry repeats an attempt until it returns nil, the caller leaves its loop, or the watch cannot go on.
func (s *watcher) retry(ctx context.Context, attempt func() error) *Error {
	for {
		err := attempt()
		if err == nil {
			return nil
		}
		failed := explainWatch(ctx, err)
		s.client.tokens.replaceRefused(ctx, failed, s.token, time.Now().Add(s.client.options.Timeout))
		if !s.mayRetry(ctx, failed) {
			return failed
		}
		if !s.beginOutage(failed) {
			return nil
		}
		if !s.prepareRetry(ctx, failed) {
			return explain(ctx, ctx.Err())
		}
	}
}

// connect starts the watch on a router, and waits for its first message.
func (s *watcher) connect(ctx context.Context) error {
	s.router = s.client.pick(s.router)
	subscription, err := s.router.watches.subscribe(s.request)
	if err != nil {
		return err
	}
	s.token = subscription.stream.token
	first, err := subscription.receive(ctx)
	if err != nil {
		subscription.close()
		return err
	}
	s.subscription, s.first, s.established = subscription, first, true
	return nil
}

// run reads messages from one router until an error occurs, or the caller leaves its loop.
func (s *watcher) run(ctx context.Context, deliver func(*kvpb.WatchResponse) bool) (err error) {
	if s.subscription == nil {
		if err := s.connect(ctx); err != nil {
			return err
		}
	}
	subscription, m := s.subscription, s.first
	s.subscription, s.first = nil, nil
	defer subscription.close()
	for ; err == nil; m, err = subscription.receive(ctx) {
		if failed := s.checkValues(m); failed != nil {
			s.yield(Event{}, failed)
			return nil
		}
		if !deliver(m) || (len(m.ResumeToken) > 0 && !m.CatchingUp && !s.endOutage()) {
			return nil
		}
	}
	return err
}

// checkValues refuses a message with a record that has no value, unless the caller expects such records.
func (s *watcher) checkValues(m *kvpb.WatchResponse) error {
	for _, c := range m.Changes {
		if s.needsValues && c.Kind == kvpb.ChangeKind_CHANGE_KIND_PUT && Type(c.Type) != TypeString {
			return noValue(eventOf(c).Record)
		}
	}
	return nil
}

// deliver yields the events of a message, and reports whether to go on.
func (s *watcher) deliver(m *kvpb.WatchResponse) bool {
	if m.StateBegins {
		s.ready, s.recent, s.repeats = false, nil, nil
		if !s.yield(Event{Kind: EventReset}, nil) {
			return false
		}
	}
	hasToken := len(m.ResumeToken) > 0
	// The message's last event is held back until after the loop, so that the resume token can be attached to it.
	var last Event
	for _, c := range m.Changes {
		if s.isRepeat(c, hasToken) {
			continue
		}
		if last.Kind != 0 && !s.yield(last, nil) {
			return false
		}
		last = eventOf(c)
	}
	if !hasToken {
		return last.Kind == 0 || s.yield(last, nil)
	}
	s.request.ResumeToken = m.ResumeToken
	clear(s.recent)
	if !s.ready {
		if last.Kind != 0 && !s.yield(last, nil) {
			return false
		}
		s.ready = true
		last = Event{Kind: EventReady}
	}
	// Withhold the resume token while the router is still resending changes that the caller saw before a reconnect.
	// The token points before those changes, so a watch that resumed from it would yield them again.
	if len(s.repeats) > 0 {
		return last.Kind == 0 || s.yield(last, nil)
	}
	// A resume token without a change is normally yielded as an EventProgress. Yield nothing if the watch is still
	// catching up, because callers are promised that no EventProgress comes during an outage.
	if last.Kind == 0 && m.CatchingUp {
		return true
	}
	if last.Kind == 0 {
		last.Kind = EventProgress
	}
	last.ResumeToken = bytes.Clone(m.ResumeToken)
	return s.yield(last, nil)
}

// isRepeat reports whether the change was already yielded before the watch reconnected. It also remembers the change,
// in case a router sends it again after the next reconnect.
func (s *watcher) isRepeat(c *kvpb.Change, hasToken bool) bool {
	if !hasToken && len(s.request.ResumeToken) > 0 {
		if s.recent == nil {
			s.recent = map[string]uint64{}
		}
		s.recent[string(c.Key)] = c.Version
	}
	yielded, ok := s.repeats[string(c.Key)]
	if ok && c.Version >= yielded {
		delete(s.repeats, string(c.Key))
	}
	return ok && c.Version <= yielded
}

func eventOf(c *kvpb.Change) Event {
	e := Event{Kind: EventPut, Record: Record{Key: c.Key, Value: c.Value, Version: c.Version, Expiry: timeOf(c.ExpiryMs), ValueOmitted: c.ValueOmitted}}
	e.Type, e.Command = Type(c.Type), c.Event
	switch c.Kind {
	case kvpb.ChangeKind_CHANGE_KIND_DELETE:
		e.Kind = EventDelete
	case kvpb.ChangeKind_CHANGE_KIND_EXPIRE:
		e.Kind = EventExpire
	case kvpb.ChangeKind_CHANGE_KIND_PUT, kvpb.ChangeKind_CHANGE_KIND_UNSPECIFIED:
	}
	return e
}
