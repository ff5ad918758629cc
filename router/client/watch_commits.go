package client

import (
	"bytes"
	"context"
	"iter"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Batch is what [Client.WatchCommits] yields: the changes of zero or more whole commits. A commit is what one write,
// atomic batch or transaction changes in one shard.
type Batch struct {
	// Events are of the kinds [EventPut], [EventDelete] and [EventExpire]. With Watch.WithState, all current records
	// come in one batch, which begins with [EventReset]. With Watch.ReportOutages, [EventInterrupted] and
	// [EventCaughtUp] each come in a batch of their own.
	Events []Event
	// ResumeToken lets a new watch resume exactly after this batch. It is empty only if an outage begins before the
	// state has arrived.
	ResumeToken []byte
}

// WatchCommits is like [Client.StartWatch], but yields whole commits, and omits no value. A cache that applies each
// batch in one step never shows a part of a transaction whose keys share a {tag}, or lie in a namespace of one shard.
// A transaction over several shards is one commit in each.
func (c *Client) WatchCommits(ctx context.Context, w Watch) (iter.Seq2[Batch, error], error) {
	s := c.newWatcher(w)
	s.request.WholeCommits = true
	if err := s.establish(ctx); err != nil {
		return nil, err
	}
	return func(yield func(Batch, error) bool) {
		b := &batcher{request: s.request, yield: yield}
		s.resume(ctx, b.report, b.deliver)
	}, nil
}

// batcher collects the changes of a watch until a resume token arrives, which the router sends only between commits.
// So a call that breaks has delivered nothing that the next call repeats.
type batcher struct {
	request *kvpb.WatchRequest
	yield   func(Batch, error) bool
	events  []Event // since the last token
}

// deliver reports whether to go on.
func (b *batcher) deliver(m *kvpb.WatchResponse) bool {
	if m.WholeCommits { // a new call, which continues from the last token
		b.events = nil
	}
	if m.StateBegins {
		b.events = []Event{{Kind: EventReset}}
	}
	for _, c := range m.Changes {
		b.events = append(b.events, eventOf(c))
	}
	if len(m.ResumeToken) == 0 {
		return true
	}
	b.request.ResumeToken = m.ResumeToken
	batch := Batch{Events: b.events, ResumeToken: bytes.Clone(m.ResumeToken)}
	b.events = nil
	return (len(batch.Events) == 0 && m.CatchingUp) || b.yield(batch, nil)
}

// report yields an error, or the beginning or end of an outage.
func (b *batcher) report(e Event, err error) bool {
	if err != nil {
		return b.yield(Batch{}, err)
	}
	return b.yield(Batch{Events: []Event{e}, ResumeToken: bytes.Clone(b.request.ResumeToken)}, nil)
}
