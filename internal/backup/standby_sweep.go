package backup

import (
	"bytes"
	"context"
	"slices"

	"github.com/miruvor/miruvor/router/client"
)

// sweepKeys are scanned at a time, so that no scan stays open while the backup is read.
const sweepKeys = 8192

// sweep deletes the keys of a reloading cluster that a point lacks, or that have expired in it.
func (s *Standby) sweep(ctx context.Context, point *Point) error {
	if !s.note.Reloading {
		return nil
	}
	r := &restoration{to: s.sink, done: s.options.Progress, options: RestoreOptions{}.withDefaults()}
	records := newCursor(point.records(ctx))
	defer records.stop()
	for start := []byte(nil); ; {
		keys, err := r.scanKeys(ctx, start)
		if err != nil || len(keys) == 0 {
			return err
		}
		var ops []client.Op
		for _, key := range keys {
			for records.record != nil && bytes.Compare(records.record.Key, key) < 0 {
				r.progress(records.take())
			}
			if !records.isAt(key) || hasExpired(records.record) {
				ops = append(ops, client.DeleteOp(key))
			}
		}
		if records.err != nil {
			return records.err
		}
		for batch := range slices.Chunk(ops, batchRecords) {
			if err := r.delete(ctx, s.sink, batch); err != nil {
				return err
			}
		}
		start = append(bytes.Clone(keys[len(keys)-1]), 0)
	}
}

func (r *restoration) scanKeys(ctx context.Context, start []byte) (keys [][]byte, err error) {
	err = r.retry(ctx, func(ctx context.Context) error {
		keys = nil
		for record, err := range r.to.Scan(ctx, client.Range{Start: start, Limit: sweepKeys, KeysOnly: true}) {
			if err != nil {
				return err
			}
			keys = append(keys, record.Key)
		}
		return nil
	})
	return keys, err
}
