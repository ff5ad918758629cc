package bulk

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/cenkalti/backoff/v7"
	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

// Reader is the part of a client with which Verify reads.
type Reader interface {
	BatchGet(ctx context.Context, keys [][]byte, options ...client.ReadOption) []client.Answer
}

// Difference describes a key that does not hold what the file says. For a collection, the fields Want and Has hold a
// description such as "a hash" instead of a value.
type Difference struct {
	Line      int
	Key, Want []byte
	Found     bool
	Has       []byte

	WantExpiry kvtext.Expiry
	HasExpiry  time.Time
}

// MaxDifferences bounds the differences that Verify keeps in memory. If there are more, Verify gives up, because the
// user has probably named the wrong file or cluster.
const MaxDifferences = 100_000

// ErrTooManyDifferences says that the comparison of a file with the cluster was given up, because more than
// MaxDifferences keys differ.
var ErrTooManyDifferences = fmt.Errorf("more than %d keys differ: is it the right file, and the right cluster?", MaxDifferences)

// Limits of a batch of reads.
const (
	batchRecords = 64
	batchBytes   = BatchBytes
)

// Verify compares each record of the file with what the cluster holds under its key, and returns the differences in
// file order. If a key is repeated, its last line counts. Records that have expired are skipped, as in Load.
func Verify(ctx context.Context, from Reader, file Records, o Options, done *Progress) ([]Difference, error) {
	o = o.withDefaults()
	group, ctx := errgroup.WithContext(ctx)
	// The batches pass through this channel in the order of the file. Its capacity bounds the batches in flight.
	batches := make(chan *batch, max(1, o.Inflight/batchRecords))
	group.Go(func() error {
		defer close(batches)
		return cut(ctx, file, func(b *batch) error {
			select {
			case batches <- b:
			case <-ctx.Done():
				return ctx.Err()
			}
			group.Go(func() error { return b.read(ctx, from, o, done) })
			return nil
		})
	})
	var found *differences
	group.Go(func() (err error) {
		found, err = collect(ctx, batches, done)
		return err
	})
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return found.list(), nil
}

// batch is a few consecutive records, and what the cluster has under their
// keys.
type batch struct {
	records []numbered
	size    int
	end     int64           // the offset in the file after the last record
	answers []client.Answer // answers has one entry for each record. It is set before the channel isRead is closed.
	isRead  chan struct{}
}

// cut divides the file's records into batches, and passes each batch to the callback.
func cut(ctx context.Context, file Records, emit func(*batch) error) error {
	b := &batch{isRead: make(chan struct{})}
	for ctx.Err() == nil {
		record, err := file.Next()
		if errors.Is(err, io.EOF) {
			if len(b.records) == 0 {
				return nil
			}
			return emit(b)
		}
		if err != nil {
			return err
		}
		b.records = append(b.records, numbered{record, file.Line()})
		b.size += len(record.Key) + len(record.Value)
		b.end = file.Bytes()
		if len(b.records) < batchRecords && b.size < batchBytes {
			continue
		}
		if err := emit(b); err != nil {
			return err
		}
		b = &batch{isRead: make(chan struct{})}
	}
	return ctx.Err()
}

// read reads the batch's keys from the cluster, and repeats the reads that fail with a retryable error.
func (b *batch) read(ctx context.Context, from Reader, o Options, done *Progress) error {
	b.answers = make([]client.Answer, len(b.records))
	open := make([]int, len(b.records))
	for i := range open {
		open[i] = i
	}
	attempts := 0
	_, err := retry(ctx, o, func() (struct{}, error) {
		if attempts++; attempts > 1 {
			done.Retries.Add(int64(len(open)))
		}
		var err error
		open, err = b.readOnce(ctx, from, o, open)
		return struct{}{}, err
	})
	if err != nil {
		r := b.records[open[0]]
		return fmt.Errorf("%s %d, key %s: %w", o.Unit, r.line, kvtext.Escape(r.Key), err)
	}
	close(b.isRead)
	return nil
}

// readOnce reads the keys of the records with the given indexes. It returns the indexes whose reads have failed, and
// the first of their errors.
func (b *batch) readOnce(ctx context.Context, from Reader, o Options, open []int) ([]int, error) {
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	keys := make([][]byte, len(open))
	for i, at := range open {
		keys[i] = b.records[at].Key
	}
	var still []int
	for i, answer := range from.BatchGet(ctx, keys, client.WithTypes()) {
		b.answers[open[i]] = answer
		if answer.Err != nil {
			still = append(still, open[i])
		}
	}
	if len(still) == 0 {
		return nil, nil
	}
	err := b.answers[still[0]].Err
	if !Retryable(err) {
		return still, backoff.Permanent(err)
	}
	return still, err
}

// differences collects the keys for which the cluster differs from the file. If a key appears on several lines of the
// file, only the last line counts.
type differences struct {
	byKey map[string]int
	// The field "all" has each difference found so far. If a later line of the input has the same key, the earlier
	// difference is cancelled by setting its Line to 0.
	all   []Difference
	count int
}

// collect compares the records of each batch with the cluster's answers, in the order of the file.
func collect(ctx context.Context, batches <-chan *batch, done *Progress) (*differences, error) {
	d := &differences{byKey: make(map[string]int)}
	for b := range batches {
		select {
		case <-b.isRead:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		for i, r := range b.records {
			if r.Expiry.Passed(time.Now()) {
				done.Expired.Add(1)
				continue
			}
			d.compare(r, b.answers[i])
			done.Records.Add(1)
		}
		if d.count > MaxDifferences {
			return nil, ErrTooManyDifferences
		}
		done.Bytes.Store(b.end)
	}
	return d, nil
}

func (d *differences) compare(r numbered, has client.Answer) {
	if at, known := d.byKey[string(r.Key)]; known {
		d.all[at].Line = 0
		delete(d.byKey, string(r.Key))
		d.count--
	}
	isString := has.Record.Type == client.TypeString
	if !isString {
		has.Record.Value = fmt.Appendf(nil, "a %v", has.Record.Type)
	}
	if has.Found && isString && bytes.Equal(has.Record.Value, r.Value) && r.Expiry.Matches(has.Record.Expiry) {
		return
	}
	d.byKey[string(r.Key)] = len(d.all)
	d.all = append(d.all, Difference{
		Line: r.line, Key: r.Key, Want: r.Value, Found: has.Found, Has: has.Record.Value, WantExpiry: r.Expiry, HasExpiry: has.Record.Expiry,
	})
	d.count++
}

func (d *differences) list() []Difference {
	var kept []Difference
	for _, x := range d.all {
		if x.Line != 0 {
			kept = append(kept, x)
		}
	}
	return kept
}
