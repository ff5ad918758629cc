package backup

import (
	"cmp"
	"context"
	"sync"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// pass reads all records once, with a goroutine for each [section]. They group strings and small collections into
// batches, which further goroutines process. The pieces of a large collection must stay in order, so the section's
// goroutine processes them itself. Records that are not selected or have expired are only counted.
//
// The first error stops the reading. It does not cancel the running calls, because their outcomes would then be unknown.
type pass struct {
	*restoration
	do      func(context.Context, []*kvpb.Record) error
	doLarge func(context.Context, *largeCollection, *kvpb.Record) error

	pace *bulk.Pacer
	open batcher
	// reading ends with the first error, which fail records.
	reading context.Context
	fail    func(error)
	calls   sync.WaitGroup
}

// batches runs a [pass].
func (r *restoration) batches(ctx context.Context, from recordSource,
	do func(context.Context, []*kvpb.Record) error, doLarge func(context.Context, *largeCollection, *kvpb.Record) error,
) (first error) {
	sections := []recordSource{from}
	if d, ok := from.(divisible); ok {
		sections = d.sections(ctx, false)
	}
	reading, stop := context.WithCancel(ctx)
	defer stop()
	var failed sync.Once
	pace := cmp.Or(r.pace, bulk.NewPacer(bulk.WidthFor(0)))
	p := &pass{restoration: r, do: do, doLarge: doLarge, pace: pace, reading: reading, fail: func(err error) {
		failed.Do(func() { first = err })
		stop()
	}}
	var readers sync.WaitGroup
	for _, s := range sections {
		readers.Go(func() {
			if err := p.read(ctx, s); err != nil {
				p.fail(err)
			}
		})
	}
	readers.Wait()
	for _, batch := range p.open.rest() {
		if err := p.send(ctx, batch); err != nil {
			p.fail(err)
		}
	}
	p.calls.Wait()
	return first
}

func (p *pass) read(ctx context.Context, from recordSource) error {
	var large largeCollection
	defer func() { p.countUnfinished(large.load) }()
	for record, err := range from.records(p.reading) {
		if err == nil {
			err = p.accept(ctx, &large, record)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *pass) accept(ctx context.Context, large *largeCollection, record *kvpb.Record) error {
	record, err := p.selected(record)
	if record == nil {
		return err
	}
	switch extent := extentOf(record); {
	case p.options.StringsOnly && isPiece(record):
		p.leftOut.Add(keysIn(record))
	case extent.Offset > 0 || !extent.Last:
		leave, err := p.pace.Enter(p.reading, sizeOf(record))
		if err != nil {
			return err
		}
		defer leave()
		return p.doLarge(ctx, large, record)
	case p.hasExpired(record):
		p.expired.Add(1)
	default:
		return p.send(ctx, p.open.add(record))
	}
	p.progress(record)
	return nil
}

// send begins to process a batch, unless it is empty.
func (p *pass) send(ctx context.Context, b recordBatch) error {
	if len(b.records) == 0 {
		return nil
	}
	leave, err := p.pace.Enter(p.reading, b.bytes)
	if err != nil {
		return err
	}
	p.calls.Go(func() {
		defer leave()
		if err := p.do(ctx, b.records); err != nil {
			p.fail(err)
		}
	})
	return nil
}

const (
	// batchRecords and batchBytes limit each batch of records that a restore writes in one call. A single record may
	// exceed batchBytes.
	batchRecords = 1024
	batchBytes   = bulk.BatchBytes
	// hashGroups is the number of ranges into which the key hashes are divided. Records are collected in one batch
	// per range, so that a batch touches few shards.
	hashGroups = 16
)

// batcher collects records into batches, and puts keys with nearby hashes into the same batch. A batch then touches
// few shards. That saves work, because a batch costs one Raft log entry in each shard that it touches.
//
// With 256 shards, a restored key cost 124 us of CPU in ungrouped batches of 256 records, 48 us in grouped ones, and
// 38 us in grouped batches of 1,024.
type batcher struct {
	groups [hashGroups]struct {
		sync.Mutex
		recordBatch
	}
}

// add returns a batch if one has become full. It is safe for concurrent use.
func (b *batcher) add(r *kvpb.Record) (full recordBatch) {
	group := &b.groups[uint64(partition.Of(r.Key))*hashGroups>>32]
	group.Lock()
	defer group.Unlock()
	return group.add(r)
}

// rest combines the partly filled batches into as few as possible, after the last add.
func (b *batcher) rest() (all []recordBatch) {
	var open recordBatch
	for i := range b.groups {
		for _, r := range b.groups[i].records {
			if full := open.add(r); len(full.records) > 0 {
				all = append(all, full)
			}
		}
	}
	return append(all, open)
}

type recordBatch struct {
	records []*kvpb.Record
	bytes   int64
}

func (b *recordBatch) add(r *kvpb.Record) (full recordBatch) {
	size := sizeOf(r)
	if size >= batchBytes {
		return recordBatch{[]*kvpb.Record{r}, size}
	}
	if len(b.records) == batchRecords || b.bytes+size > batchBytes {
		full, *b = *b, recordBatch{}
	}
	b.records = append(b.records, r)
	b.bytes += size
	return full
}
