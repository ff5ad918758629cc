package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/edit"
	"github.com/miruvor/miruvor/shard/delta"
	"github.com/miruvor/miruvor/tools/miructl/backup/replay"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

const (
	// spansAtOnce is how many ranges of hashes are read concurrently. Each reader holds one page in memory. A page
	// has 2 MiB, or a single larger record.
	spansAtOnce = 8
	// deltaBatchBytes is how many bytes of records are sorted in memory and written as one batch.
	deltaBatchBytes = 16 << 20
)

// deltaCreation writes the parts and attachments of one delta. The backup process writes the manifest afterwards.
//
// Several goroutines read the changes of the shards. One further goroutine collects the changes, sorts them into
// batches and writes the batches. Only that goroutine changes the fields.
type deltaCreation struct {
	from    FollowSource
	cut     client.Cut
	delta   *Delta
	options Options
	// prefix begins the name of each file of this attempt.
	prefix string

	// pending has the records of the next batch. The field bytes estimates their memory.
	pending []*kvpb.Record
	bytes   int64
	// batches tracks the parts written so far, and the field files lists the attachments. If the delta fails, all
	// these files are removed.
	batches []*creation
	files   []string
}

func newDeltaCreation(from FollowSource, cut client.Cut, d *Delta, o Options) *deltaCreation {
	return &deltaCreation{from: from, cut: cut, delta: d, options: o.withDefaults(d.at), prefix: fmt.Sprintf("delta-%09d-%s-", d.Number, randomLetters())}
}

// writeChanges writes the records of all keys that have changed between the given delta's snapshot and the current
// snapshot.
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

// readSpan sends all pages of changes in one range of hashes to the channel.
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

// writeBatch sorts the pending records, drops duplicates, and writes them as one batch.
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

// lacksElements reports whether a record of a page of changes is a collection whose elements must be read separately.
func lacksElements(r *kvpb.Record) bool { return isPiece(r) && len(r.Value) == 0 }

// windowLength returns how many of the leading records are written together next. At most windowCollections of them
// are collections whose elements must be read separately.
func windowLength(records []*kvpb.Record) (n int) {
	for collections := 0; n < len(records) && collections < windowCollections; n++ {
		if lacksElements(records[n]) {
			collections++
		}
	}
	return n
}

// writeWindow writes some records. It first reads the first pieces of their collections concurrently, which for most
// collections is the only piece.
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

// pieceReader reads one collection from the cut, piece by piece. It reads the whole collection, or only the inserted
// elements if the record has an edit.
type pieceReader struct {
	creation *deltaCreation
	record   *kvpb.Record
	// unread has the ranks, at the cut, of the inserted elements that are still to be read.
	unread unreadSpans
	// piece is the result of the last read, and the field err is that read's error. The piece's offset is the number
	// of elements read before that piece.
	piece client.Piece
	err   error
}

// begin reads the first piece.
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

// writeAll writes the piece that the method begin has read, and then reads and writes the remaining pieces.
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

// unreadSpans lists the ranks of a collection that are still to be read, in ascending order.
type unreadSpans []replay.Span

// stretches encodes the leading spans for a dump, as alternating numbers of elements to read and to skip.
func (u unreadSpans) stretches() (stretches []uint64) {
	for i, span := range u[:min(len(u), collection.MaxStretches/2)] {
		if i > 0 {
			stretches = append(stretches, span.From-u[i-1].From-u[i-1].Count)
		}
		stretches = append(stretches, span.Count)
	}
	return stretches
}

// skip returns the spans that remain after the given number of elements has been read. It modifies the receiver's
// spans in place.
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

// attach encrypts and writes the attachments, and lists them in the delta.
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

// removeFiles removes all files of a delta that has failed before its manifest was written.
func (c *deltaCreation) removeFiles(ctx context.Context) (err error) {
	for _, parts := range append(c.batches, &creation{to: c.delta.at, written: c.files}) {
		err = errors.Join(err, parts.removeFiles(ctx, 0))
	}
	return err
}
