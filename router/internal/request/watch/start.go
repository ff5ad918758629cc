package watch

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/partition"
)

// start sets the watch's starting position in each shard. If the request asks for the initial state (the current
// records), start also sends that state.
func (w *watch) start(r *kvpb.WatchRequest) error {
	if len(r.ResumeToken) > 0 {
		return w.resume(r.ResumeToken)
	}
	now, err := w.now(w.ctx)
	if err != nil {
		return err
	}
	// Attach the watch to the cursors first. Their requests keep the shards recording changes, however long it takes
	// to send the initial state.
	if d := w.bind(func([]part) []part { return partsAt(now, true) }); d != nil {
		return kvpb.Error(d)
	}
	if !r.WithState {
		// Send a token before any change. After a failure, a client without a token would start a new watch, and
		// miss the changes in between.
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

// now returns the present position of each shard.
func (w *watch) now(ctx context.Context) ([]mark, error) {
	for retries := 0; ; retries++ {
		shards, d := w.hub.shards(w.selection.hashes)
		if d != nil {
			return nil, kvpb.Error(d)
		}
		marks := make([]mark, len(shards))
		reads, ctx := errgroup.WithContext(guard.Trusted(ctx))
		reads.SetLimit(maxPositionReads)
		for i := range marks {
			marks[i].hashes = intersection(shards[i], w.selection.hashes)
			reads.Go(func() error {
				got, d := w.hub.fetch(ctx, marks[i].hashes, &kvpb.FeedPageRequest{})
				if d != nil {
					return kvpb.Error(d)
				}
				marks[i].position = positionOf(got.Reached)
				return nil
			})
		}
		err := reads.Wait()
		if kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_EPOCH_STALE || retries == maxSplitRetries {
			return marks, err
		}
	}
}

// sendState sends the watch's initial state (F9). The argument holds the shards' positions from before the scan. A
// record that has changed after those positions is skipped and arrives later as a change, so no key arrives twice or
// goes back in time. The state is complete once the watch reaches the positions that the shards have after the scan.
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

// aimAt sets the positions at which the initial state is complete, or at which a resumed watch has caught up.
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

// stateEvent converts a record of the initial state to an event, and takes ownership of the record.
//
// For a watch of a single key it drops a large value, which is read again once memory is reserved for its message.
// Until then no budget would count that value, and thousands of watches may ask for it at once. The values of a scan
// are kept, because they count against the scan's window.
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
	c.Dispatcher.Start(w.ctx, get, time.Now().Add(c.Timeout), func(r *kvpb.Response) { responses <- r })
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
