package spread

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// shards is what a [writer] needs of the cluster: reads at its cut, and writes with its epoch.
type shards interface {
	dump(ctx context.Context, key []byte) iter.Seq2[client.Piece, error]
	// editInPlace returns false if the edit does not fit the copy.
	editInPlace(ctx context.Context, changed *kvpb.Record) (bool, error)
	BatchWrite(context.Context, ...client.Op) ([]client.Outcome, error)
	BatchLoad(context.Context, ...client.LoadOp) ([]client.Outcome, error)
	Load(context.Context, []byte, client.Piece, ...client.WriteOption) (client.Write, error)
}

// gatedShards implements [shards].
type gatedShards struct {
	client.StandbyWriter
	kv  *client.Client
	cut client.Cut
}

func (s gatedShards) dump(ctx context.Context, key []byte) iter.Seq2[client.Piece, error] {
	return s.kv.Dump(ctx, key, client.Source{Cut: s.cut.Token})
}

func (s gatedShards) editInPlace(ctx context.Context, changed *kvpb.Record) (bool, error) {
	return backup.EditFromCut(ctx, s.kv, s.cut, changed, s.StandbyWriter, keyspace.InOtherLayout(changed.Key))
}

// writer writes the records of one cut under the new prefix. One goroutine adds them, and others send them. Each write
// passes the pacer. Those of changed keys are urgent, because the copy must keep up with the clients.
//
// It repeats no write, because only the next round's epoch fences one that may still arrive. It does not judge expiry
// by this machine's clock: the shards do.
type writer struct {
	// ctx ends at the first failed write.
	ctx     context.Context
	running *errgroup.Group
	to      shards
	pace    *bulk.Pacer
	meter   *meter
	began   time.Time
	// slow is the job's, and slowNow only this round's.
	slow, slowNow *slowKeys
	// clientsWait says that this is the last round.
	clientsWait bool

	// further says that the changes have ended, and the records are now those of the scan.
	further bool
	// tasks counts the goroutines whose end has not been received from "ended".
	tasks int
	ended chan struct{}

	ops   []client.Op
	loads []client.LoadOp
	bytes int
}

func newWriter(ctx context.Context, to shards, pace *bulk.Pacer, slow *slowKeys, m *meter) *writer {
	w := &writer{to: to, pace: pace, meter: m, began: time.Now(), slow: slow, slowNow: new(slowKeys), ended: make(chan struct{}, writesInFlight)}
	w.running, w.ctx = errgroup.WithContext(ctx)
	return w
}

// endChanges precedes the records of the scan.
func (w *writer) endChanges() {
	w.flush()
	w.further = true
}

// start runs a task, which is a batch or a collection. It starts no more of them than can write at once, because the
// round must wait for all.
func (w *writer) start(task func(further bool) error) {
	further := w.further
	for w.tasks == writesInFlight || (further && w.tasks >= w.pace.Width()) {
		<-w.ended
		w.tasks--
	}
	w.tasks++
	w.running.Go(func() error {
		defer func() { w.ended <- struct{}{} }()
		return task(further)
	})
}

// paced runs one write, and returns how long the pacer has delayed it.
func (w *writer) paced(further bool, bytes int, write func() error) (delay time.Duration, err error) {
	asked, enter := time.Now(), w.pace.EnterUrgently
	if further && asked.Sub(w.began) < overdueRound {
		enter = w.pace.Enter
	}
	leave, err := enter(w.ctx, int64(bytes))
	if err != nil {
		return 0, err
	}
	sent := time.Now()
	err = write()
	took := time.Since(sent)
	leave()
	return time.Since(asked) - took, err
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
		w.start(func(bool) error { return w.edit(r) })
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
		w.start(func(further bool) error { return w.copyCollection(r.Key, further) })
		return
	}
	if w.further {
		w.meter.add(1, len(r.Key)+len(r.Value)+wordBytes(r.Piece))
	}
}

func expiring(at time.Time) []client.WriteOption {
	if at.IsZero() {
		return nil
	}
	return []client.WriteOption{client.ExpireAt(at)}
}

// sizeOf returns the memory of a piece.
func sizeOf(p *client.Piece) int { return len(p.Elements)*elementBytes + wordBytes(p) }

// wordBytes returns the data of a piece, which may be nil.
func wordBytes(p *client.Piece) (bytes int) {
	if p == nil {
		return 0
	}
	for _, element := range p.Elements {
		for _, word := range element {
			bytes += len(word)
		}
	}
	return bytes
}

func (w *writer) grow(bytes int) {
	w.bytes += bytes
	if w.bytes >= bulk.BatchBytes || len(w.ops)+len(w.loads) == batchRecords {
		w.flush()
	}
}

func (w *writer) flush() {
	ops, loads, bytes := w.ops, w.loads, w.bytes
	w.ops, w.loads, w.bytes = nil, nil, 0
	if len(ops) > 0 {
		w.send(bytes, func() error { return firstError(w.to.BatchWrite(w.ctx, ops...)) })
	}
	if len(loads) > 0 {
		w.send(bytes, func() error { return firstError(w.to.BatchLoad(w.ctx, loads...)) })
	}
}

func (w *writer) send(bytes int, batch func() error) {
	w.start(func(further bool) error {
		_, err := w.paced(further, bytes, batch)
		return err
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
	var edited bool
	_, err := w.paced(false, 0, func() (err error) {
		edited, err = w.to.editInPlace(w.ctx, r)
		return err
	})
	if edited || err != nil {
		return err
	}
	return w.copyCollection(r.Key, false)
}

// copyCollection sets the expiry with the last piece, so that the key cannot vanish between two pieces.
func (w *writer) copyCollection(key []byte, further bool) error {
	if took, isSlow := w.slow.took.Load(string(key)); isSlow && w.clientsWait {
		return fmt.Errorf("key %.80q must be copied whole, so clients would wait for %v: choose a time at which it does not change", key, took)
	}
	began := time.Now()
	var yielded time.Duration // The last round would not spend this time.
	defer func() {
		w.slow.note(key, time.Since(began)-yielded)
		w.slowNow.note(key, time.Since(began)-yielded)
	}()
	for piece, err := range w.to.dump(w.ctx, key) {
		var delay time.Duration
		if err == nil {
			delay, err = w.paced(further, sizeOf(&piece), func() error { return w.load(key, piece) })
		}
		if err != nil {
			return fmt.Errorf("copy key %.80q: %w", key, err)
		}
		if further {
			yielded += delay
			w.meter.add(0, wordBytes(&piece))
		}
	}
	if further {
		w.meter.add(1, len(key))
	}
	return nil
}

func (w *writer) load(key []byte, piece client.Piece) error {
	var options []client.WriteOption
	if piece.Last {
		options = expiring(piece.Expiry)
	}
	_, err := w.to.Load(w.ctx, keyspace.InOtherLayout(key), piece, options...)
	return err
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

func (s *slowKeys) note(key []byte, took time.Duration) {
	took = took.Round(time.Second)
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
