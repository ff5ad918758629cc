package client

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Watch selects the keys for [Client.Watch]. Set at most one of these: the field Key, the field Prefix, or the fields
// Start and End. The zero value selects all keys.
type Watch struct {
	Key, Prefix []byte
	// Start is inclusive and End exclusive; empty means unbounded.
	Start, End []byte
	// WithState yields the present records first, between [EventReset] and [EventReady]. It does so
	// again whenever the watch cannot resume, instead of failing with [ErrHistoryGone].
	WithState bool
	// ResumeToken continues an earlier watch of the same keys, after the event that carried this token.
	ResumeToken []byte
	// KeysOnly leaves the values out.
	KeysOnly bool
	// ReportOutages adds [EventInterrupted] and [EventCaughtUp], which tell when the events so far may
	// be out of date.
	ReportOutages bool
}

// EventKind says what an [Event] reports.
type EventKind int

const (
	// EventPut has the key's new record. If Record.ValueOmitted is set, a later event of the key follows.
	EventPut EventKind = iota + 1
	// EventDelete and EventExpire have the key and the version of its removal.
	EventDelete
	EventExpire
	// EventReset precedes the current records of the watched keys. The caller must forget the records that it has.
	EventReset
	// EventReady says that the watch is established, and that all initial records, if requested, have been yielded.
	// No write after this event is missed.
	EventReady
	// EventProgress only carries a new ResumeToken. No such event comes during an outage.
	EventProgress
	// EventInterrupted reports that an outage has begun, and Event.Cause says why. Changes may be missing until
	// [EventCaughtUp], although the changes of available shards can still arrive. This event is yielded only if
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
	// Command names the change of a collection as Redis's keyspace events do, such as "hset". The event
	// has no elements: read them with [Client.Dump].
	Command string
	// ResumeToken, if not nil, resumes a watch exactly after this event. An event with a token comes within a second
	// of each change.
	ResumeToken []byte
	// Cause is the error that has interrupted the watch, in an [EventInterrupted].
	Cause error
}

// ErrHistoryGone matches the error of a watch that cannot go on without a gap. Start a new watch that has WithState
// set and no ResumeToken.
var ErrHistoryGone = errors.New("history gone")

// Watch yields every change of the selected keys once, until ctx ends or the caller leaves its loop. The changes of
// one key come in the order of their versions. The cluster must be at feature level 5 or higher.
//
// Once a router has answered, the watch outlasts failures of routers and stores: it reconnects for as long as it
// takes. Each outage is logged to Options.Log, and is also yielded as an event if Watch.ReportOutages is set. An
// error ends the iteration. That error is the context's error, a refusal such as PERMISSION_DENIED, or
// [ErrHistoryGone].
func (c *Client) Watch(ctx context.Context, w Watch) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		s := &watcher{client: c, yield: yield, since: time.Now(), request: &kvpb.WatchRequest{
			Key: w.Key, Prefix: w.Prefix, Start: w.Start, End: w.End, WithState: w.WithState, ResumeToken: w.ResumeToken, KeysOnly: w.KeysOnly,
		}}
		s.reportOutages, s.behind = w.ReportOutages, len(w.ResumeToken) > 0
		for {
			err := s.run(ctx)
			if err == nil {
				return
			}
			failed := c.selection.skipOldRouter(explainWatch(ctx, err), s.router)
			c.tokens.replaceRefused(ctx, failed, s.token, time.Now().Add(c.options.Timeout))
			if !s.mayRetry(ctx, failed) {
				yield(Event{}, failed)
				return
			}
			if !s.beginOutage(failed) {
				return
			}
			if !s.prepareRetry(ctx, failed) {
				yield(Event{}, explain(ctx, ctx.Err()))
				return
			}
		}
	}
}

// watcher is the state of a Watch.
type watcher struct {
	client  *Client
	yield   func(Event, error) bool
	request *kvpb.WatchRequest
	router  *endpoint // the router that the last attempt used
	token   *token    // the authentication token that the last attempt sent
	since   time.Time // when Watch was called

	reportOutages bool
	interrupted   time.Time // when the current outage began; zero if there is no outage
	behind        bool      // set from an outage, or a start from a resume token, until the watch has caught up

	established bool // set once a router has answered
	ready       bool // set if EventReady has been yielded since the last EventReset
	attempts    int  // failed attempts since the watch was last up to date

	// A new stream sends the changes after the last resume token again, and these maps filter out the duplicates. The
	// map recent has the newest version of each key that the current stream has sent since that token. The map
	// repeats has the versions after the token that earlier streams have already yielded.
	recent, repeats map[string]uint64
}

// run reads events from one router until an error occurs, or the caller of Watch leaves its loop.
func (s *watcher) run(ctx context.Context) error {
	s.router = s.client.pick(s.router)
	subscription, err := s.router.watches.subscribe(s.request)
	if err != nil {
		return err
	}
	defer subscription.close()
	s.token = subscription.stream.token
	for {
		m, err := subscription.receive(ctx)
		if err != nil {
			return err
		}
		s.established = true
		if !s.deliver(m) {
			return nil
		}
		if len(m.ResumeToken) > 0 && !m.CatchingUp && !s.endOutage() {
			return nil
		}
	}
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
	var last Event // yielded only after the loop, so that it can carry the resume token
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
	if len(s.repeats) > 0 { // resuming from this token would repeat events that were already yielded
		return last.Kind == 0 || s.yield(last, nil)
	}
	// Report no progress while the watch is catching up, because the shards may not have answered.
	if last.Kind == 0 && m.CatchingUp {
		return true
	}
	if last.Kind == 0 {
		last.Kind = EventProgress
	}
	last.ResumeToken = bytes.Clone(m.ResumeToken)
	return s.yield(last, nil)
}

// isRepeat reports whether the change was already yielded from an earlier stream. It also remembers the change, in
// case a later stream sends it again.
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
