package load

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/tools/miruload/target"
)

// fillAttempts bounds how often Fill tries to write a record. Retrying is safe, because each attempt writes the same
// value.
const fillAttempts = 20

// fillPause is the backoff after a failed write, while the initial keys are being written. The pause after the nth
// failure is n times fillPause.
const fillPause = 50 * time.Millisecond

// preloaders is the least number of concurrent writers that Preload uses. It is enough to fill a store quickly.
const preloaders = 256

// Preload writes a workload's initial keys, with high concurrency even if Config.Callers is small. Use Load.Fill
// instead if reads will be verified: verification needs a record of the writes, and Preload keeps none.
func Preload(ctx context.Context, c Config) error {
	c.Callers = max(c.Callers, preloaders)
	l, err := New(c)
	if err != nil {
		return err
	}
	return l.Fill(ctx)
}

// Fill writes all keys. With Config.Verify it records these writes, so that later reads are checked against them.
func (l *Load) Fill(ctx context.Context) error {
	var next atomic.Uint64
	group, ctx := errgroup.WithContext(ctx)
	calls, abandon := withGrace(ctx)
	defer abandon()
	for n := range min(l.config.Callers, int(min(l.config.Keys, maxCallers))) {
		kv := l.config.Connections[n%len(l.config.Connections)]
		group.Go(func() error {
			for ctx.Err() == nil {
				batch := uint64(batchOf(kv))
				first := next.Add(batch) - batch
				if first >= l.config.Keys {
					return nil
				}
				if err := l.fill(ctx, calls, kv, first, min(first+batch, l.config.Keys)); err != nil {
					return fmt.Errorf("fill the store with keys: %w", err)
				}
			}
			return ctx.Err()
		})
	}
	return group.Wait()
}

// FirstValue returns the value that Fill writes for the key with the given index.
func (l *Load) FirstValue(index uint64) []byte {
	return stamp{l.shared.run, index, 1}.value(l.config.ValueBytes)
}

func batchOf(kv target.KV) int {
	if f, ok := kv.(target.Filler); ok {
		return f.FillBatch()
	}
	return 1
}

// fill writes the keys with the indexes in [first, end). It sends its requests with the context "calls", and begins
// no further attempt once ctx has ended.
func (l *Load) fill(ctx, calls context.Context, kv target.KV, first, end uint64) error {
	var keys, values [][]byte
	var stamps []stamp
	for index := first; index < end; index++ {
		s := stamp{l.shared.run, index, 1}
		if l.shared.ledger != nil {
			s = l.shared.ledger.beginWrite(index)
		}
		stamps = append(stamps, s)
		keys = append(keys, l.shared.keys.key(index))
		values = append(values, s.value(l.config.ValueBytes))
	}
	attempts, err := l.insist(ctx, calls, kv, keys, values)
	if err == nil {
		l.config.Filled(len(keys))
	}
	if l.shared.ledger == nil {
		return err
	}
	o := acknowledged
	switch {
	case err != nil:
		o = unknown
	case attempts > 1:
		o = repeated
	}
	for _, s := range stamps {
		l.shared.ledger.endWrite(s, o)
	}
	return err
}

func (l *Load) insist(ctx, calls context.Context, kv target.KV, keys, values [][]byte) (attempts int, err error) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for attempts < fillAttempts {
		attempts++
		if err = l.put(calls, kv, keys, values); err == nil {
			return attempts, nil
		}
		if kv.Explain(err).Denied || !wait(ctx, timer, time.Duration(attempts)*fillPause) {
			return attempts, err
		}
	}
	return attempts, fmt.Errorf("%d attempts failed, the last: %w", fillAttempts, err)
}

func (l *Load) put(ctx context.Context, kv target.KV, keys, values [][]byte) (err error) {
	ctx, cancel := context.WithTimeout(ctx, l.config.Timeout)
	defer cancel()
	if f, ok := kv.(target.Filler); ok {
		err = f.Fill(ctx, keys, values)
	} else {
		err = kv.Put(ctx, keys[0], values[0])
	}
	l.shared.late.note(ctx, kv, err)
	return err
}

// CheckFilled fails unless an earlier Fill has written the keys of this load. It reads the first and the last.
func (l *Load) CheckFilled(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, l.config.Timeout)
	defer cancel()
	for _, index := range []uint64{0, l.config.Keys - 1} {
		switch _, found, err := l.config.Connections[0].Get(ctx, l.Key(index)); {
		case err != nil:
			return err
		case !found:
			return fmt.Errorf("the key %s is missing: give the namespace, --keys and --key-size of the run that kept the keys; "+
				"a mix with ranges needs the keys of such a mix, and other mixes cannot use those", l.Key(index))
		}
	}
	return nil
}
