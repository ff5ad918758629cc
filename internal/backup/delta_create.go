package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/internal/backup/replay"
	"github.com/miruvor/miruvor/internal/bulk"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/edit"
	"github.com/miruvor/miruvor/shard/delta"
)

const (
	// spansAtOnce are read concurrently. Each holds a page of 2 MiB, or of one larger record.
	spansAtOnce = 8
	// deltaBatchBytes of records are sorted in memory, and written as one batch.
	deltaBatchBytes = 16 << 20
)

// deltaCreation writes the files of one delta but its manifest.
type deltaCreation struct {
	from    FollowSource
	cut     client.Cut
	delta   *Delta
	options Options
	prefix  string

	pending []*kvpb.Record
	bytes   int64
	// batches and files are what may have to be removed.
	batches []*creation
	files   []string
}

func newDeltaCreation(from FollowSource, cut client.Cut, d *Delta, o Options) *deltaCreation {
	return &deltaCreation{from: from, cut: cut, delta: d, options: o.withDefaults(d.at), prefix: fmt.Sprintf("delta-%09d-%s-", d.Number, randomLetters())}
}

// writeChanges writes the records that differ from an earlier delta's.
func (c *deltaCreation) writeChanges(ctx context.Context, previous *Delta) error {
	spans, err := delta.Spans(previous.positions(), c.cut.Positions)
	if err != nil {
		return err
	}
	pages := make(chan []*kvpb.Record)
	all, ctx := errgroup.WithContext(ctx)
	all.Go(func() error {
		defer close(pages)
		readers, ctx := errgroup.WithContext(ctx)
		readers.SetLimit(spansAtOnce)
		for _, span := range spans {
			readers.Go(func() error { return c.readSpan(ctx, span, pages) })
		}
		return readers.Wait()
	})
	all.Go(func() error {
		for page := range pages {
			if err := c.add(ctx, page); err != nil {
				return err
			}
		}
		return c.writeBatch(ctx)
	})
	return all.Wait()
}

func (c *deltaCreation) readSpan(ctx context.Context, span *delta.Span, pages chan<- []*kvpb.Record) error {
	for span.Next != nil {
		page, err := c.from.CutChanges(ctx, c.cut.Token, span.Next)
		if err == nil {
			err = span.Accept(page)
		}
		if err != nil {
			return err
		}
		select {
		case pages <- page.Records:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (c *deltaCreation) add(ctx context.Context, page []*kvpb.Record) error {
	for _, r := range page {
		if c.options.Excluded.has(r.Key) {
			continue
		}
		c.pending = append(c.pending, r)
		c.bytes += sizeOf(r) + int64(len(r.Edit.GetRuns())) + recordBytes
	}
	if c.bytes < deltaBatchBytes {
		return nil
	}
	return c.writeBatch(ctx)
}

func (c *deltaCreation) writeBatch(ctx context.Context) error {
	if len(c.pending) == 0 {
		return nil
	}
	slices.SortFunc(c.pending, func(a, b *kvpb.Record) int { return bytes.Compare(a.Key, b.Key) })
	records := slices.CompactFunc(c.pending, func(a, b *kvpb.Record) bool { return bytes.Equal(a.Key, b.Key) })
	c.pending, c.bytes = nil, 0
	prefix := fmt.Sprintf("%s%d.", c.prefix, len(c.batches)+1)
	parts := &creation{to: prefixed{c.delta.at, prefix}, options: c.options, rateLimiter: newRateLimiter(0), done: new(bulk.Progress)}
	c.batches = append(c.batches, parts)
	for len(records) > 0 {
		n := windowLength(records)
		if err := c.writeWindow(ctx, parts, records[:n]); err != nil {
			return err
		}
		records = records[n:]
	}
	err := parts.closePart(ctx)
	c.delta.Batches = append(c.delta.Batches, Batch{Prefix: prefix, Files: parts.manifest.Files})
	return err
}

// lacksElements reports whether a page has only named a collection.
func lacksElements(r *kvpb.Record) bool { return isPiece(r) && len(r.Value) == 0 }

// windowLength returns how many records hold as many such collections as are read at once.
func windowLength(records []*kvpb.Record) (n int) {
	for collections := 0; n < len(records) && collections < windowCollections; n++ {
		if lacksElements(records[n]) {
			collections++
		}
	}
	return n
}

// writeWindow reads the first pieces of its collections at the same time. For most that is the only one.
func (c *deltaCreation) writeWindow(ctx context.Context, parts *creation, records []*kvpb.Record) error {
	var reading sync.WaitGroup
	var readers []*pieceReader
	for _, r := range records {
		if lacksElements(r) {
			reader := &pieceReader{creation: c, record: r}
			readers = append(readers, reader)
			reading.Go(func() { reader.begin(ctx) })
		}
	}
	reading.Wait()
	for _, r := range records {
		var err error
		if lacksElements(r) {
			err = readers[0].writeAll(ctx, parts)
			readers = readers[1:]
		} else {
			err = parts.writeRecord(ctx, r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// pieceReader reads a collection at the cut: all of it, or the elements that its edit inserts.
type pieceReader struct {
	creation *deltaCreation
	record   *kvpb.Record
	// unread are the inserted runs, with their ranks at the cut in From.
	unread unreadSpans
	// piece or err is the result of the last read. The piece's offset counts the elements read before.
	piece client.Piece
	err   error
}

func (r *pieceReader) begin(ctx context.Context) {
	var e edit.Edit
	if e, r.err = edit.Parse(r.record.Edit.GetRuns()); r.err != nil {
		return
	}
	for rank, count := range e.Insertions() {
		r.unread = append(r.unread, replay.Span{From: rank, Count: count})
	}
	r.read(ctx)
}

func (r *pieceReader) read(ctx context.Context) {
	c, offset := r.creation, r.piece.Offset+uint64(len(r.piece.Elements))
	switch {
	case r.record.Edit == nil:
		r.piece, r.err = c.from.DumpAtCut(ctx, c.cut.Token, r.record.Key, offset)
		return
	case len(r.unread) > 0:
		r.piece, r.err = c.from.DumpAtCut(ctx, c.cut.Token, r.record.Key, r.unread[0].From, r.unread.stretches()...)
		if r.err == nil && len(r.piece.Elements) == 0 {
			r.err = fmt.Errorf("key %.80q lacks the element %d, which its history inserts", r.record.Key, r.unread[0].From)
		}
		r.unread = r.unread.skip(uint64(len(r.piece.Elements)))
	}
	r.piece.Type, r.piece.Offset, r.piece.Last = client.Type(r.record.Type), offset, len(r.unread) == 0
}

func (r *pieceReader) writeAll(ctx context.Context, parts *creation) error {
	for ; r.err == nil; r.read(ctx) {
		record := recordOfPiece(r.record.Key, r.piece)
		record.Version, record.ExpiryMs = r.record.Version, r.record.ExpiryMs
		if r.piece.Offset == 0 {
			record.Edit = r.record.Edit
		}
		if err := parts.writeRecord(ctx, record); err != nil || r.piece.Last {
			return err
		}
	}
	return r.err
}

// unreadSpans are the ranks that some dumps have yet to return.
type unreadSpans []replay.Span

func (u unreadSpans) stretches() (stretches []uint64) {
	for i, span := range u[:min(len(u), collection.MaxStretches/2)] {
		if i > 0 {
			stretches = append(stretches, span.From-u[i-1].From-u[i-1].Count)
		}
		stretches = append(stretches, span.Count)
	}
	return stretches
}

func (u unreadSpans) skip(elements uint64) unreadSpans {
	for elements > 0 && len(u) > 0 {
		span := &u[0]
		n := min(elements, span.Count)
		span.From, span.Count, elements = span.From+n, span.Count-n, elements-n
		if span.Count == 0 {
			u = u[1:]
		}
	}
	return u
}

// attach writes settings and users.
func (c *deltaCreation) attach(ctx context.Context, attached Attachments) error {
	stored, err := attached.mapSecrets(c.options.Recipients.encrypt)
	if err != nil {
		return err
	}
	c.delta.Attached = map[string]File{}
	for name, text := range stored {
		f := File{Name: c.prefix + name + ".json", Stored: int64(len(text)), SHA256: sumOf(text)}
		c.delta.Attached[name] = f
		c.files = append(c.files, f.Name)
		if err := c.delta.at.WriteFile(ctx, f.Name, text); err != nil {
			return err
		}
	}
	return nil
}

// removeFiles removes those of a delta that will get no manifest.
func (c *deltaCreation) removeFiles(ctx context.Context) (err error) {
	for _, parts := range append(c.batches, &creation{to: c.delta.at, written: c.files}) {
		err = errors.Join(err, parts.removeFiles(ctx, 0))
	}
	return err
}
