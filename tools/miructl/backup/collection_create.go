package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// A backup collects scanned records in a buffer, called a window, and fetches the window's collections concurrently.
// The window is written out when it reaches any of these limits. windowCollections is low because each concurrent
// fetch takes about 1 MiB of memory, and at worst 4 MiB.
const (
	windowCollections = 16
	windowRecords     = 1024
	windowBytes       = 4 << 20
	// elementBytes estimates the memory of one decoded element of a collection, without its contents.
	elementBytes = 128
)

// window buffers scanned records, so that the collections among them can be read concurrently. A scan returns the
// elements of small collections only, and each larger collection needs its own request. If those requests ran one
// after another, network latency would decide how long a backup takes.
type window struct {
	records            []client.Record
	collections, bytes int
}

// add buffers a scanned record, and reports whether the buffer should be written now. Normally it returns true. But a
// scan returns large collections without their elements, which must be fetched separately. Once the buffer has such a
// collection, add returns false until the buffer is full. Several collections can then be fetched concurrently.
func (w *window) add(record client.Record) (due bool) {
	w.records = append(w.records, record)
	w.bytes += len(record.Key) + len(record.Value)
	if record.Piece != nil {
		w.bytes += elementBytes * len(record.Piece.Elements)
	}
	if needsDump(record) {
		w.collections++
	}
	return w.collections == 0 || w.collections == windowCollections || len(w.records) == windowRecords || w.bytes >= windowBytes
}

// needsDump reports whether a record is a collection that the scan has returned without its elements.
func needsDump(r client.Record) bool { return r.Type != client.TypeString && r.Piece == nil }

// writeWindow writes the records that are buffered in w to the backup, and empties w. It moves r.Start past each key
// that is completely written, so that a retried scan resumes there.
func (c *creation) writeWindow(ctx context.Context, from Source, w *window, r *client.Range) error {
	records := w.records
	*w = window{records: records[:0]}
	small := make([]*client.Piece, len(records))
	var reading sync.WaitGroup
	for i, record := range records {
		small[i] = record.Piece
		if needsDump(record) {
			reading.Go(func() { small[i] = onlyPiece(ctx, from, record.Key, r.Cut) })
		}
	}
	reading.Wait()
	for i, record := range records {
		var err error
		switch {
		case record.Type == client.TypeString:
			err = c.writeRecord(ctx, recordOfString(record))
		case small[i] != nil:
			err = c.writeRecord(ctx, recordOfPiece(record.Key, *small[i]))
		case r.Cut != nil:
			err = c.dumpAtCut(ctx, from, record.Key, r.Cut)
		default:
			err = c.dumpWithoutCut(ctx, from, record)
		}
		if err != nil {
			return err
		}
		c.advance(record.Key, r)
	}
	return nil
}

// onlyPiece returns all elements of a collection if they fit into one reply. It returns nil for a larger collection
// and after any error. The caller then reads the collection again, chunk by chunk.
func onlyPiece(ctx context.Context, from Source, key, cut []byte) *client.Piece {
	for p, err := range from.Dump(ctx, key, client.Source{Cut: cut, NoTouch: true}) {
		if err != nil || !p.Last {
			return nil
		}
		return &p
	}
	return nil
}

// dumpAtCut copies a collection from a cut to the backup. It writes each chunk of elements as soon as the chunk
// arrives. The cut does not change, so a retry gets the same chunks, and skips those that are already written.
func (c *creation) dumpAtCut(ctx context.Context, from Source, key, cut []byte) error {
	found := false
	for p, err := range from.Dump(ctx, key, client.Source{Cut: cut, NoTouch: true}) {
		if err != nil {
			return err
		}
		found = true
		if p.Offset < c.order.nextOffset {
			continue
		}
		if err := c.writeRecord(ctx, recordOfPiece(key, p)); err != nil {
			return err
		}
	}
	if !found {
		c.leaveOutHalfLoaded(key)
	}
	return nil
}

func (c *creation) leaveOutHalfLoaded(key []byte) {
	c.halfLoaded++
	c.options.Warn(fmt.Sprintf("key %.80q is left out, because a restore or an import has loaded only a part of it", key))
}

// dumpWithoutCut backs up a collection when there is no cut. It first reads all elements into a temporary file, and
// then copies them to the backup. If a client changes the collection during the read, the method discards the file and
// returns a retryable error. The scan then resumes at this key.
func (c *creation) dumpWithoutCut(ctx context.Context, from Source, scanned client.Record) error {
	key := scanned.Key
	spool, err := bulk.NewSpool()
	if err != nil {
		return spoolError(err)
	}
	defer spool.Close()
	var last client.Piece
	for last, err = range from.Dump(ctx, key, client.Source{NoTouch: true}) {
		if errors.Is(err, client.ErrChanged) || errors.Is(err, client.ErrWrongType) {
			return &client.Error{Kind: kvpb.Kind_KIND_REFUSED, Reason: kvpb.Reason_REASON_BUSY, Message: fmt.Sprintf(
				"the collection %.80q is written faster than it can be read: back up from a cut (--cut=require)", key)}
		}
		if err != nil {
			return err
		}
		if err := spool.AddPiece(last); err != nil {
			return spoolError(err)
		}
	}
	if !last.Last {
		return c.explainAbsence(ctx, from, scanned)
	}
	if err := spool.Flush(); err != nil {
		return spoolError(err)
	}
	for p, err := range spool.Pieces(0) {
		if err != nil {
			return spoolError(err)
		}
		p.Version, p.Expiry = last.Version, last.Expiry
		if err := c.writeRecord(ctx, recordOfPiece(key, p)); err != nil {
			return err
		}
	}
	return nil
}

// explainAbsence is called if the scan has listed a collection, but reading its elements has found none. It looks up
// the key again:
//   - If the version is unchanged, an import or restore has left the collection incomplete. The user gets a warning.
//   - Otherwise the key has just been deleted, or is being loaded. There is no warning, because a backup of live data
//     is allowed to miss such a key.
func (c *creation) explainAbsence(ctx context.Context, from Source, scanned client.Record) error {
	for now, err := range from.Scan(ctx, client.Range{Prefix: scanned.Key, Limit: 1, KeysOnly: true, Loose: true}) {
		if err != nil {
			return err
		}
		if bytes.Equal(now.Key, scanned.Key) && now.Version == scanned.Version {
			c.leaveOutHalfLoaded(scanned.Key)
		}
	}
	return nil
}

func spoolError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the temporary copy of a collection: %w; set TMPDIR to a directory with room for the largest one, or back up from a cut", err)
}
