package client

import (
	"bytes"
	"context"
	"errors"
	"io"
	"iter"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Range selects keys for Scan. The zero value selects all keys.
type Range struct {
	// Start is inclusive and End exclusive; empty means unbounded. With Prefix, a key must satisfy both.
	Start, End []byte
	Prefix     []byte
	// After continues a scan behind this key, also in reverse. Set it to the last key of one page to get the next.
	After []byte
	// Limit is the maximum number of records to yield. Zero means no limit.
	Limit uint64
	// Reverse goes from the last key to the first.
	Reverse bool
	// KeysOnly leaves the values out.
	KeysOnly bool
	// WithTypes yields a collection or a long string with its Type and a nil Value. Without this, KeysOnly or
	// WithPieces, the scan fails at such a key with [ErrWrongType].
	WithTypes bool
	// WithPieces makes the scan return the elements of small collections in [Record.Piece]. That field stays nil if
	// the collection is larger than about 4 KiB, or if [Client.Load] is still writing it. Read such a collection with
	// [Client.Dump].
	WithPieces bool
	// WithSizes makes the scan set [Record.Size]. It cannot be combined with Cut.
	WithSizes bool
	// Loose gives up the one state of a scan, which may then show a part of a transaction. In return it outlives the
	// failure of a store, and may take any time. A key that exists throughout is still yielded exactly once.
	Loose bool
	// StaleBy, if not zero, lets any replica serve the scan, from data that is at most this old (see [Stale]). It
	// implies Loose.
	StaleBy time.Duration
	// Cut, if set, is the token of a consistent snapshot to read from (see [Client.CreateCut]). The scan fails with
	// [ErrCutLost] if that snapshot no longer exists. This field cannot be combined with StaleBy.
	Cut []byte
}

// Scan yields the records of all shards in key order. They show one state, which has every write that was acknowledged
// before the loop began, and never a part of a transaction. A collection ends the scan, unless [Range.WithTypes] is set.
//
// If a router fails, the scan resumes on another. It fails with [ErrSnapshotLost] if a store with a part of its state
// fails, or after an hour; a scan with [Range.Loose] does not. An error ends the iteration. ctx bounds the whole scan;
// without a deadline, the scan runs as long as it makes progress.
func (c *Client) Scan(ctx context.Context, r Range) iter.Seq2[Record, error] {
	if r.Cut != nil {
		return c.scanCut(ctx, r.simplified())
	}
	return c.scan(ctx, r.simplified(), func(ctx context.Context, router kvpb.KVClient, request *kvpb.ScanRequest) (kvpb.KV_ScanClient, error) {
		return router.Scan(ctx, request)
	})
}

// Count returns the number of records that [Client.Scan] yields. It reads every key, but no values.
func (c *Client) Count(ctx context.Context, r Range) (uint64, error) { return count(ctx, r, c.Scan) }

func count(ctx context.Context, r Range, scan func(context.Context, Range) iter.Seq2[Record, error]) (n uint64, _ error) {
	r.KeysOnly = true
	for _, err := range scan(ctx, r) {
		if err != nil {
			return 0, err
		}
		n++
	}
	return n, nil
}

// openScan makes the gRPC call for one attempt of a scan.
type openScan func(context.Context, kvpb.KVClient, *kvpb.ScanRequest) (kvpb.KV_ScanClient, error)

// scan reads a simplified range.
func (c *Client) scan(ctx context.Context, r Range, open openScan) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		if r.bounds().isEmpty() {
			return
		}
		span := startSpan(ctx, "scan")
		defer span.end()
		ctx := span.outgoing(ctx)
		s := &scan{watchdog: c.watchdog(), open: open, request: &kvpb.ScanRequest{
			Start: r.Start, End: r.End, Prefix: r.Prefix, Limit: r.Limit, Reverse: r.Reverse, KeysOnly: r.KeysOnly,
			WithTypes: r.WithTypes || r.WithPieces, WithPieces: r.WithPieces, WithSizes: r.WithSizes,
			Loose: r.Loose,
		}}
		if r.StaleBy > 0 {
			s.request.Stale = staleBy(r.StaleBy)
		}
		for attempt := 0; ; attempt++ {
			if c.closed.Load() {
				span.fail(closedClient())
				yield(Record{}, closedClient())
				return
			}
			before := s.yielded
			err := s.try(ctx, func(ctx context.Context, router kvpb.KVClient) error { return s.run(ctx, router, yield) })
			if err == nil {
				return
			}
			if s.yielded > before {
				attempt = 0
			}
			failed := s.attemptFailed(ctx, err)
			if !s.mayResume(ctx, failed, attempt) {
				span.fail(failed)
				yield(Record{}, failed)
				return
			}
		}
	}
}

// scan holds the progress of one call of Client.Scan, so that the call can resume on another router.
type scan struct {
	*watchdog

	request *kvpb.ScanRequest
	open    openScan
	yielded uint64
}

// run reads records from one router until the scan is complete, an error occurs, or the callback returns false.
func (s *scan) run(ctx context.Context, router kvpb.KVClient, yield func(Record, error) bool) error {
	stream, err := s.open(ctx, router, s.request)
	if err != nil {
		return err
	}
	for {
		message, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if len(message.State) > 0 {
			s.request.State = message.State
		}
		for _, r := range message.Records {
			done := s.skipPast(r.Key)
			if !yield(withPiece(recordOf(r)), nil) || done {
				return nil
			}
		}
		if message.Complete {
			return nil
		}
		// Restart the scan's timeout. Do this after yielding the records, so that the time spent in the caller's loop
		// does not count.
		s.progressed()
	}
}

// skipPast narrows the request's range to the keys that follow the given key, so that a retry resumes there. It
// reports whether the scan is complete.
func (s *scan) skipPast(key []byte) (done bool) {
	s.yielded++
	if r := s.request; len(r.Prefix) > 0 {
		r.Start = r.Prefix
		r.End = kvpb.PrefixEnd(r.Prefix)
		r.Prefix = nil
	}
	if s.request.Reverse {
		s.request.End = bytes.Clone(key) // copied because the caller may change the record
	} else {
		s.request.Start = append(key[:len(key):len(key)], 0) // append copies a full slice
	}
	// End a reverse scan at the empty key, because no key sorts before it. The client sees an empty key if the stored
	// key consists only of the database's prefix.
	if s.request.Reverse && len(key) == 0 {
		return true
	}
	if s.request.Limit == 0 {
		return false
	}
	s.request.Limit--
	return s.request.Limit == 0
}
