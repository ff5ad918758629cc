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
	// spansAtOnce is how many spans (ranges of key hashes) an incremental backup reads concurrently. For each of
	// these spans, the backup keeps one page of changes in memory. A page holds 2 MiB, or a single larger record.
	spansAtOnce = 8
	// deltaBatchBytes is how many bytes of records are sorted in memory and written as one batch.
	deltaBatchBytes = 16 << 20
)

// deltaCreation writes the data and metadata files of one incremental backup. The backup process writes the manifest
// afterwards.
//
// Several goroutines read the changes of the shards. One further goroutine collects the changes, sorts them into
// batches and writes the batches. Only that goroutine changes the fields.
type deltaCreation struct {
	from    FollowSource
	cut     client.Cut
	delta   *Delta
	options Options
	// prefix is the start of all file names. It differs for each attempt to write the incremental backup.
	prefix string
	// beginsEpoch says that the previous delta is of another epoch, and so perhaps of another backup process.
	beginsEpoch bool

	// pending holds the records that wait to be sorted and written, and "bytes" estimates their memory.
	pending []*kvpb.Record
	bytes   int64
	// These fields record what to remove if the incremental backup fails. "batches" has the groups of data files
	// written so far, and "files" has the metadata files.
	batches []*creation
	files   []string
}

func newDeltaCreation(from FollowSource, cut client.Cut, d *Delta, o Options) *deltaCreation {
	return &deltaCreation{from: from, cut: cut, delta: d, options: o.withDefaults(), prefix: fmt.Sprintf("delta-%09d-%s-", d.Number, randomLetters())}
}

// writeChanges writes the records of all keys that have changed between the previous incremental backup and the
// current cut.
func (c *deltaCreation) writeChanges(ctx context.Context, previous *Delta) error {
	spans, err := delta.Spans(previous.positions(), c.cut.Positions)
	if err != nil {
		return err
	}
	if err := c.restateLibraries(ctx); err != nil {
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

// readSpan reads the changed keys in one span, and sends them to the channel page by page.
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
		if !c.leavesOut(r.Key) {
			c.keep(r)
		}
	}
	return c.writeBatchIfFull(ctx)
}

func (c *deltaCreation) keep(r *kvpb.Record) {
	c.pending = append(c.pending, r)
	c.bytes += sizeOf(r) + int64(len(r.Edit.GetRuns())) + recordBytes
}

func (c *deltaCreation) writeBatchIfFull(ctx context.Context) error {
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
	parts.uploads = newUploads(ctx, 1) // One file at a time, because a base may be using the memory for uploads.
	defer parts.uploads.stop()
	c.batches = append(c.batches, parts)
	for len(records) > 0 {
		n := windowLength(records)
		if err := c.writeWindow(ctx, parts, records[:n]); err != nil {
			return err
		}
		records = records[n:]
	}
	err := parts.finishParts()
	c.delta.Batches = append(c.delta.Batches, Batch{Prefix: prefix, Files: parts.manifest.Files})
	return err
}

// lacksElements reports whether a changed key is a collection that the cluster has returned without its elements.
// These must be read separately.
func lacksElements(r *kvpb.Record) bool { return isPiece(r) && len(r.Value) == 0 }

// windowLength returns how many of the first records to write together, as one window. The record of a large
// collection lacks its elements, which must be fetched from the cluster. All fetches of a window run at once. To
// bound their number, a window has at most windowCollections such records.
func windowLength(records []*kvpb.Record) (n int) {
	for collections := 0; n < len(records) && collections < windowCollections; n++ {
		if lacksElements(records[n]) {
			collections++
		}
	}
	return n
}

// writeWindow writes the given records to the backup in order. Some records name a collection but lack its elements,
// which must be fetched from the cluster. These fetches start concurrently, and most need only one request.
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

// pieceReader fetches the elements of one changed collection from the backup's cut, one piece at a time. If
// r.record.Edit is set, the backup stores only the collection's changes. The reader then fetches only the newly
// inserted elements.
type pieceReader struct {
	creation *deltaCreation
	record   *kvpb.Record
	// unread holds the positions of the elements that remain to be fetched. They are elements that were inserted into
	// the collection since the previous backup.
	unread unreadSpans
	// piece holds the chunk of elements that was last fetched from the cluster, and err is the error of that request.
	// piece.Offset is the number of elements in all earlier chunks.
	piece client.Piece
	err   error
}

// begin works out which elements of the collection to back up, and fetches the first chunk. If the record describes a
// partial change (Edit), only the inserted elements are needed. Otherwise all elements are needed.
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

// writeAll writes the collection to the backup. It starts with the elements that r.begin has fetched, and then
// fetches and writes the rest.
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

// unreadSpans lists the ranges of positions in a collection that are still to be read, in ascending order.
type unreadSpans []replay.Span

// stretches encodes the ranges of elements in u for a read request. The result alternates between a number of
// elements to read and a number to skip. For example, the ranges [0, 2) and [5, 9) become 2, 3, 4. Ranges that do not
// fit into one request are left out.
func (u unreadSpans) stretches() (stretches []uint64) {
	for i, span := range u[:min(len(u), collection.MaxStretches/2)] {
		if i > 0 {
			stretches = append(stretches, span.From-u[i-1].From-u[i-1].Count)
		}
		stretches = append(stretches, span.Count)
	}
	return stretches
}

// skip removes the given number of elements from the front of these ranges, and returns the ranges that remain. It
// modifies the receiver in place.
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

// attach encrypts and writes metadata files and lists them in the incremental backup's manifest.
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

// removeFiles removes all files of an incremental backup that has failed before its manifest was written.
func (c *deltaCreation) removeFiles(ctx context.Context) (err error) {
	for _, parts := range append(c.batches, &creation{to: c.delta.at, written: c.files}) {
		err = errors.Join(err, parts.removeFiles(ctx, 0))
	}
	return err
}
