package load

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// afterError is the backoff that prevents a busy loop on errors.
const afterError = 10 * time.Millisecond

// caller is one goroutine of the load. It makes one operation at a time.
type caller struct {
	number int
	kv     target.KV
	ops    *workload.Generator
	shared *shared
	// The field "written" counts this goroutine's writes. The count seeds the next value to write, so that successive
	// values differ. With Config.Verify, each key has its own counter instead.
	written uint64
	missing bool // the last operation read a key that was not there
}

// shared is the state that is common to all goroutines of a load generator.
type shared struct {
	config     Config
	keys       layout
	population *workload.Population
	schedule   schedule
	recorder   *recorder
	ledger     *ledger // checks each read against the earlier writes; nil without Config.Verify
	run        uint64
	late       lateWrites
}

// work begins operations until ctx or the schedule ends. It sends them with the context "calls".
func (c *caller) work(ctx, calls context.Context) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		due, late, ok := c.shared.schedule.next(ctx, timer)
		if !ok {
			return
		}
		op := c.ops.Next()
		if late {
			c.unsent(op, due)
			continue
		}
		err := c.do(calls, op)
		if ctx.Err() != nil {
			return
		}
		c.record(op, due, err)
		if err != nil && !wait(ctx, timer, afterError) {
			return
		}
	}
}

// do executes one operation, with the timeout Config.Timeout.
func (c *caller) do(ctx context.Context, op workload.Op) error {
	ctx, cancel := context.WithTimeout(ctx, c.shared.config.Timeout)
	defer cancel()
	c.missing = false
	// Build the key in a newly allocated buffer. Reusing a buffer would be unsafe: after a timeout, the client
	// library may still be reading the previous key.
	key := c.shared.keys.key(op.Index)
	switch op.Kind {
	case workload.Read:
		return c.read(ctx, op.Index, key)
	case workload.Scan:
		_, err := c.kv.Scan(ctx, key, op.Limit)
		return err
	case workload.Range:
		return c.write(ctx, op.Index, func(value []byte) error { return c.scanAndPut(ctx, op.Index, key, value) })
	case workload.ReadModifyWrite:
		if err := c.read(ctx, op.Index, key); err != nil {
			return err
		}
	case workload.Insert:
		defer c.shared.population.Inserted(op.Index)
	case workload.Update: // An update needs no extra step before the call of c.write below.
	}
	return c.write(ctx, op.Index, func(value []byte) error { return c.kv.Put(ctx, key, value) })
}

func (c *caller) read(ctx context.Context, index uint64, key []byte) error {
	l := c.shared.ledger
	if l == nil {
		_, found, err := c.kv.Get(ctx, key)
		c.missing = err == nil && !found
		return err
	}
	before := l.beginRead(index)
	value, found, err := c.kv.Get(ctx, key)
	if err != nil {
		return err
	}
	c.missing = !found
	l.endRead(index, before, value, found)
	return nil
}

// scanAndPut runs a transaction that reads the range of a key, and writes the key. With Config.Verify, it checks each
// key of the range like a single read.
func (c *caller) scanAndPut(ctx context.Context, index uint64, key, value []byte) error {
	l, first := c.shared.ledger, index-index%target.KeysPerRange
	var before []readStart
	for n := uint64(0); l != nil && n < target.KeysPerRange; n++ {
		before = append(before, l.beginRead(first+n))
	}
	read, err := c.kv.(target.Ranger).ScanAndPut(ctx, c.shared.keys.rangeOf(index), key, value)
	if err != nil {
		return err
	}
	_, found := read[string(key)]
	c.missing = !found
	for n, start := range before {
		got, found := read[string(c.shared.keys.key(first+uint64(n)))]
		l.endRead(first+uint64(n), start, got, found)
	}
	return nil
}

// write makes the next value of a key, passes it to "put", and records the outcome.
func (c *caller) write(ctx context.Context, index uint64, put func(value []byte) error) error {
	l, size := c.shared.ledger, c.shared.config.ValueBytes
	if l == nil {
		c.written++
		s := stamp{c.shared.run, index, c.written<<16 | uint64(c.number)}
		err := put(s.value(size))
		c.shared.late.note(ctx, c.kv, err)
		return err
	}
	s := l.beginWrite(index)
	err := put(s.value(size))
	c.shared.late.note(ctx, c.kv, err)
	switch {
	case err == nil:
		l.endWrite(s, acknowledged)
	case c.kv.Explain(err).Refused:
		l.endWrite(s, refused)
	default:
		l.endWrite(s, unknown)
	}
	return err
}

func (c *caller) record(op workload.Op, due time.Time, err error) {
	now := time.Now()
	counts, done := c.shared.schedule.counts(due, now), err == nil && c.shared.schedule.holds(now)
	if !counts && !done {
		return
	}
	c.shared.recorder.note(c.number, func(t *tally) {
		if done {
			t.done++
		}
		switch {
		case !counts:
			return
		case err != nil:
			t.fail(c.kv.Explain(err).Reason, 1)
		default:
			t.add(op.Kind, now.Sub(due))
		}
		if c.missing {
			t.missing++
		}
	})
}

// unsent accounts for an operation that a fixed-rate load has scheduled but never sent. This happens if all sending
// goroutines stay busy until the measurement ends. The operation's waiting time is recorded as its latency, although
// the real latency would be longer.
func (c *caller) unsent(op workload.Op, due time.Time) {
	now := time.Now()
	if op.Kind == workload.Insert {
		c.shared.population.Inserted(op.Index)
	}
	if !c.shared.schedule.counts(due, now) {
		return
	}
	c.shared.recorder.note(c.number, func(t *tally) {
		t.add(op.Kind, now.Sub(due))
		t.unsent++
	})
}
