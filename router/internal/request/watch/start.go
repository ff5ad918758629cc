package watch

import (
	"context"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// start sets the watch's starting position in each shard. If the request asks for the initial state, start also sends
// that state.
func (w *watch) start(r *kvpb.WatchRequest) error {
	if len(r.ResumeToken) > 0 {
		return w.resume(r.ResumeToken)
	}
	now, err := w.now(w.ctx)
	if err != nil {
		return err
	}
	// Start reading the shards' changes before sending the existing records, which may take long. Otherwise the watch
	// could miss changes, because a shard stops recording them if no router asks for them.
	if d := w.bind(func([]part) []part { return partsAt(now, true) }); d != nil {
		return kvpb.Error(d)
	}
	if !r.WithState {
		// Send a resume token at once, before any change. Otherwise, if the connection broke, the client could only
		// start a new watch, and would miss the changes in between.
		return w.flush()
	}
	return w.sendState(now)
}

func partsAt(marks []mark, verified bool) []part {
	parts := make([]part, len(marks))
	for i, m := range marks {
		parts[i] = part{mark: m, verified: verified}
	}
	return parts
}

// The method "now" returns the position of the latest change in each of the watch's shards.
func (w *watch) now(ctx context.Context) ([]mark, error) {
	return w.hub.now(ctx, w.selection.hashes, w.needsValues())
}

// sendState scans the watched keys and sends their current records, called the initial state (F9). "first" holds each
// shard's version from just before the scan.
//
// A record that was written during the scan is skipped, and is sent later as a change. The client thus gets no write
// twice or out of order. The watch reports the state as complete only after it has sent those changes.
func (w *watch) sendState(first []mark) error {
	w.stateBegins, w.incomplete = true, true
	err := w.readState(func(scanned *kvpb.ScanResponse) error {
		var events []*event
		for _, r := range scanned.Records {
			if r.Version <= markOf(first, partition.Of(r.Key)).version {
				events = append(events, w.stateEvent(r))
			}
		}
		if err := w.failure(); err != nil || len(events) == 0 {
			return err
		}
		return w.sendEvents(events, nil, false)
	})
	if err != nil {
		return err
	}
	second, err := w.now(w.ctx)
	if err != nil {
		return err
	}
	return w.aimAt(second)
}

// aimAt gives the watch a target version in each shard. When the watch has reached all targets, it tells the client
// that it is up to date.
func (w *watch) aimAt(target []mark) error {
	ranges := make([]partition.Range, len(target))
	for i := range target {
		ranges[i] = target[i].hashes
	}
	d := w.bind(func(parts []part) []part {
		return cut(parts, ranges, func(p *part, i int) { p.until = target[i].version })
	})
	if d != nil {
		return kvpb.Error(d)
	}
	w.hasTarget = true
	return nil
}

// A new watch can begin by sending the records that already exist. stateEvent converts one such record to an event,
// and takes ownership of the record.
//
// A watch of a single key drops a large value here, and reads it again after reserving memory. Otherwise thousands of
// watches could each hold a copy, outside any memory limit. A watch of a key range keeps the value, because the
// memory limit of its scan covers it.
func (w *watch) stateEvent(r *kvpb.Record) *event {
	e := &event{change: kvpb.Change{
		Kind: kvpb.ChangeKind_CHANGE_KIND_PUT, Cause: kvpb.ChangeCause_CHANGE_CAUSE_STATE,
		Key: r.Key, Value: r.Value, Version: r.Version, ExpiryMs: r.ExpiryMs, Type: r.Type,
	}}
	if w.selection.exact && len(r.Value) > freeMessageBytes {
		e.unread = len(r.Value)
		e.change.Value, r.Value = nil, nil
	}
	return e
}

func markOf(marks []mark, hash partition.Hash) mark {
	at, _ := slices.BinarySearchFunc(marks, hash, func(m mark, hash partition.Hash) int { return int(int64(m.hashes.Last) - int64(hash)) })
	return marks[at]
}

// readState passes the current records of the watch's keys to the callback.
func (w *watch) readState(send func(*kvpb.ScanResponse) error) error {
	s, c := &w.selection, &w.hub.config
	if !s.exact {
		return w.scanState(send)
	}
	responses := make(chan *kvpb.Response, 1)
	get := &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: s.prefix, OmitValue: w.keysOnly, WithTypes: true}}}
	c.Calls.Dispatcher.Start(w.ctx, get, time.Now().Add(c.Timeout), func(r *kvpb.Response) { responses <- r })
	response := <-responses
	if d := response.GetError(); d != nil {
		return kvpb.Error(d)
	}
	got := response.GetGet()
	if !got.Found {
		return nil
	}
	return send(&kvpb.ScanResponse{Records: []*kvpb.Record{{Key: s.prefix, Value: got.Value, Version: got.Version, ExpiryMs: got.ExpiryMs, Type: got.Type}}})
}

// scanState passes the current records of the watch's prefix or range to the callback.
func (w *watch) scanState(send func(*kvpb.ScanResponse) error) error {
	s, scan := &w.selection, w.hub.config.Scan
	// Scan by prefix where possible: if the prefix contains a complete hash tag, the scan asks only one shard.
	if len(s.prefix) > 0 && s.whole {
		return scan(w.ctx, &kvpb.ScanRequest{Prefix: s.prefix, KeysOnly: w.keysOnly, WithTypes: true}, send)
	}
	ranges, divided := w.keys.Divide(nil, s.span.Start, s.span.End)
	if !divided {
		ranges = []keyspace.Range{keyspace.Range(s.span)}
	}
	for _, r := range ranges {
		if err := scan(w.ctx, &kvpb.ScanRequest{Start: r.Start, End: r.End, KeysOnly: w.keysOnly, WithTypes: true}, send); err != nil {
			return err
		}
	}
	return nil
}
