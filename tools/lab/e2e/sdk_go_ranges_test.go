package e2e

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"

	"github.com/miruvor/miruvor/router/client"
)

func (s sdkStep) keyRange() client.Range {
	return client.Range{
		Prefix: []byte(s.Prefix), Start: []byte(s.From), End: []byte(s.To), After: []byte(s.After), Limit: s.Limit, Reverse: s.Reverse, KeysOnly: s.KeysOnly,
		Loose: s.Loose, WithTypes: true,
	}
}

// move gives the values of a prefix to another key, and checks no type.
func (d *goDriver) move(ctx context.Context, s sdkStep) error {
	return d.kv.Transact(ctx, func(tx *client.Tx) error {
		for record, err := range tx.Scan(client.Range{Prefix: []byte(s.Prefix)}) {
			if err != nil {
				return err
			}
			tx.Put([]byte(s.Key), record.Value)
			tx.Delete(record.Key)
		}
		return nil
	})
}

func (d *goDriver) list(scan iter.Seq2[client.Record, error], s sdkStep) (sdkResult, error) {
	var records []client.Record
	for record, err := range scan {
		if err != nil {
			return nil, err
		}
		records = append(records, record)
		if len(records) == s.Count {
			break
		}
	}
	d.listed = client.CompareRange(s.keyRange(), records)
	shown := []string{}
	for _, r := range records[:min(len(records), 100)] {
		shown = append(shown, string(r.Key)+"="+describeValue(r))
	}
	return sdkResult{"records": shown, "size": len(records)}, nil
}

func (d *goDriver) runInTx(tx *client.Tx, s sdkStep) (sdkResult, error) {
	switch s.Call {
	case "get":
		record, found, err := tx.Get([]byte(s.Key))
		return recordResult(record, found), err
	case "batch_get":
		return valuesResult(tx.GetMany(s.keys()))
	case "list":
		return d.list(tx.Scan(s.keyRange()), s)
	case "delete_range":
		deleted, err := tx.DeleteRange(s.keyRange())
		return sdkResult{"deleted": deleted}, err
	case "commit":
		return nil, tx.Commit()
	case "put":
		if s.Count == 0 {
			tx.Put([]byte(s.Key), s.value(), s.options()...)
		}
		for i := range s.Count {
			tx.Put(fmt.Appendf(nil, "%s%05d", s.Key, i), s.value(), s.options()...)
		}
	case "delete":
		tx.Delete([]byte(s.Key))
	case "increment":
		tx.Increment([]byte(s.Key), s.delta())
	case "require":
		tx.Require(d.comparisons(s)...)
	default:
		return nil, fmt.Errorf("a transaction has no call named %q", s.Call)
	}
	return sdkResult{}, nil
}

func (d *goDriver) transact(ctx context.Context, s sdkStep) (_ sdkResult, err error) {
	defer func() {
		if raised := recover(); raised != nil {
			err = fmt.Errorf("%v", raised)
		}
	}()
	var outcomes []sdkResult
	runs := 0
	err = d.kv.Transact(ctx, func(tx *client.Tx) error {
		runs, outcomes = runs+1, nil
		for _, op := range s.Ops {
			outcome, err := d.runInTx(tx, op)
			if err != nil {
				return err
			}
			outcomes = append(outcomes, outcome)
		}
		if runs > s.Count {
			return nil
		}
		_, err := d.kv.BatchWrite(d.ctx, goOps(s.Meddle)...)
		if s.Raise {
			panic("the function has raised an error")
		}
		return err
	})
	return sdkResult{"runs": runs, "outcomes": outcomes}, err
}

func (d *goDriver) seats(ctx context.Context, s sdkStep) (sdkResult, error) {
	var done atomic.Int64
	var group sync.WaitGroup
	errs := make([]error, s.Count)
	for i := range errs {
		group.Go(func() {
			var taken uint64
			errs[i] = d.kv.Transact(ctx, func(tx *client.Tx) error {
				taken = 0
				for range tx.Scan(client.Range{Prefix: []byte(s.Prefix)}) { // Transact reports the error
					taken++
				}
				if taken < s.Limit {
					tx.Put(fmt.Append(nil, s.Prefix, i), nil)
				}
				return nil
			})
			if taken < s.Limit {
				done.Add(1)
			}
		})
	}
	group.Wait()
	return sdkResult{"done": done.Load()}, errors.Join(errs...)
}

func (d *goDriver) tallies(ctx context.Context, s sdkStep) (sdkResult, error) {
	var runs atomic.Int64
	var group sync.WaitGroup
	errs := make([]error, s.Count)
	for i := range errs {
		group.Go(func() {
			errs[i] = d.kv.Transact(ctx, func(tx *client.Tx) error {
				runs.Add(1)
				own := fmt.Append(nil, s.Prefix, i)
				_, _, err := tx.Get(own)
				tx.Put(own, nil)
				tx.Increment([]byte(s.Key), 1)
				return err
			})
		})
	}
	group.Wait()
	return sdkResult{"done": s.Count, "runs": runs.Load()}, errors.Join(errs...)
}

// goSnapshot is a snapshot, and the watch that continues from it.
type goSnapshot struct {
	*client.Snapshot
	watch client.Watch
}

func (d *goDriver) snapshot(ctx context.Context, s sdkStep) (err error) {
	var taken goSnapshot
	if s.WithWatch {
		taken.Snapshot, taken.watch, err = d.kv.SnapshotForWatch(ctx, s.keyRange())
	} else {
		taken.Snapshot, err = d.kv.Snapshot(ctx, s.keyRange())
	}
	if err == nil {
		d.named[s.In] = taken
	}
	return err
}

func (d *goDriver) runInSnapshot(ctx context.Context, in goSnapshot, s sdkStep) (sdkResult, error) {
	switch s.Call {
	case "get":
		record, found, err := in.Get(ctx, []byte(s.Key))
		return recordResult(record, found), err
	case "batch_get":
		return valuesResult(in.GetMany(ctx, s.keys(), client.WithTypes()))
	case "list":
		return d.list(in.Scan(ctx, s.keyRange()), s)
	case "count":
		size, err := in.Count(ctx, s.keyRange())
		return sdkResult{"size": size}, err
	case "watch":
		return nil, d.open(s, in.watch)
	case "close":
		return nil, in.Close()
	}
	return nil, fmt.Errorf("a snapshot has no call named %q", s.Call)
}
