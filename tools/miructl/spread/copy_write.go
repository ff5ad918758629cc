package spread

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// writer writes the records of one cut under the new prefix. One goroutine adds them, and others send them.
//
// It repeats no write, because only the next round's epoch fences one that may still arrive. It does not judge expiry
// by this machine's clock: the shards do.
type writer struct {
	// ctx ends at the first failed write.
	ctx     context.Context
	running *errgroup.Group
	kv      *client.Client
	to      client.StandbyWriter
	cut     client.Cut
	// slow is the job's, and slowNow only this round's.
	slow, slowNow *slowKeys
	// urgent says that clients wait for this round.
	urgent bool
	window *window

	ops   []client.Op
	loads []client.LoadOp
	bytes int
}

func newWriter(ctx context.Context, kv *client.Client, cut client.Cut, epoch uint64) *writer {
	w := &writer{kv: kv, to: kv.StandbyWriter(epoch), cut: cut, slowNow: new(slowKeys)}
	w.running, w.ctx = errgroup.WithContext(ctx)
	w.running.SetLimit(writesInFlight)
	return w
}

// addChanged takes a record of CutChanges.
func (w *writer) addChanged(r *kvpb.Record) error {
	record := client.Record{Key: r.Key, Type: client.Type(r.Type)}
	if r.ExpiryMs != 0 {
		record.Expiry = time.UnixMilli(int64(r.ExpiryMs))
	}
	switch {
	case r.Deleted:
		w.ops = append(w.ops, client.DeleteOp(keyspace.InOtherLayout(r.Key)))
		w.grow(len(r.Key))
		return nil
	case r.Edit != nil:
		w.running.Go(func() error { return w.edit(r) })
		return nil
	case record.Type == client.TypeString:
		record.Value = r.Value
	case len(r.Value) > 0:
		piece, err := bulk.ParsePiece(r.Value)
		if err != nil {
			return fmt.Errorf("read key %.80q: %w", r.Key, err)
		}
		record.Piece = &piece
	}
	w.add(record)
	return nil
}

// add takes a record of a scan.
func (w *writer) add(r client.Record) {
	key := keyspace.InOtherLayout(r.Key)
	switch {
	case r.Type == client.TypeString:
		w.ops = append(w.ops, client.PutOp(key, r.Value, expiring(r.Expiry)...))
		w.grow(len(key) + len(r.Value))
	case r.Piece != nil:
		w.loads = append(w.loads, client.LoadOp{Key: key, Piece: *r.Piece, Options: expiring(r.Expiry)})
		w.grow(len(key) + sizeOf(r.Piece))
	default:
		w.running.Go(func() error { return w.copyCollection(r.Key) })
	}
}

func expiring(at time.Time) []client.WriteOption {
	if at.IsZero() {
		return nil
	}
	return []client.WriteOption{client.ExpireAt(at)}
}

func sizeOf(p *client.Piece) (bytes int) {
	for _, element := range p.Elements {
		bytes += elementBytes
		for _, word := range element {
			bytes += len(word)
		}
	}
	return bytes
}

func (w *writer) grow(bytes int) {
	w.bytes += bytes
	if w.bytes >= batchBytes || len(w.ops)+len(w.loads) == batchRecords {
		w.flush()
	}
}

func (w *writer) flush() {
	ops, loads := w.ops, w.loads
	w.ops, w.loads, w.bytes = nil, nil, 0
	if len(ops) > 0 {
		w.send(func() error { return firstError(w.to.BatchWrite(w.ctx, ops...)) })
	}
	if len(loads) > 0 {
		w.send(func() error { return firstError(w.to.BatchLoad(w.ctx, loads...)) })
	}
}

func (w *writer) send(batch func() error) {
	leave := w.window.enter()
	w.running.Go(func() error {
		defer leave()
		return batch()
	})
}

func firstError(outcomes []client.Outcome, err error) error {
	for _, o := range outcomes {
		err = cmp.Or(err, o.Err)
	}
	return err
}

// edit falls back to the whole collection, for example if its copy has expired before this renewal.
func (w *writer) edit(r *kvpb.Record) error {
	edited, err := backup.EditFromCut(w.ctx, w.kv, w.cut, r, w.to, keyspace.InOtherLayout(r.Key))
	if edited || err != nil {
		return err
	}
	return w.copyCollection(r.Key)
}

// copyCollection sets the expiry with the last piece, so that the key cannot vanish between two pieces.
func (w *writer) copyCollection(key []byte) error {
	if took, isSlow := w.slow.took.Load(string(key)); isSlow && w.urgent {
		return fmt.Errorf("key %.80q must be copied whole, so clients would wait for %v: choose a time at which it does not change", key, took)
	}
	defer w.slow.note(key, time.Now())
	defer w.slowNow.note(key, time.Now())
	for piece, err := range w.kv.Dump(w.ctx, key, client.Source{Cut: w.cut.Token}) {
		var options []client.WriteOption
		if piece.Last {
			options = expiring(piece.Expiry)
		}
		if err == nil {
			_, err = w.to.Load(w.ctx, keyspace.InOtherLayout(key), piece, options...)
		}
		if err != nil {
			return fmt.Errorf("copy key %.80q: %w", key, err)
		}
	}
	return nil
}

// finish waits for all writes. A failed write is the better explanation, because it cancels the reading.
func (w *writer) finish(readErr error) error {
	if readErr == nil {
		w.flush()
	}
	return cmp.Or(w.running.Wait(), readErr)
}

// slowKeys remembers the collections whose copy has taken longer than slowCopy. It is safe for concurrent use.
type slowKeys struct {
	took sync.Map
}

func (s *slowKeys) note(key []byte, began time.Time) {
	took := time.Since(began).Round(time.Second)
	if took <= slowCopy {
		s.took.Delete(string(key))
		return
	}
	s.took.Store(string(key), took)
}

// slowest returns zero if no collection is slow.
func (s *slowKeys) slowest() (key string, took time.Duration) {
	for k, t := range s.took.Range {
		if t.(time.Duration) > took {
			key, took = k.(string), t.(time.Duration)
		}
	}
	return key, took
}
