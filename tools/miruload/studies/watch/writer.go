package watch

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

const (
	keyPrefix  = "watched/"
	valueBytes = 100
	// maxLanes bounds the goroutines that send puts, and thus the puts in flight.
	maxLanes   = 256
	putTimeout = 30 * time.Second
)

func keyOf(index int) []byte { return fmt.Appendf(nil, "%s%08d", keyPrefix, index) }

// stamp is what the writer encodes in each value. From it, a watcher can tell whether an event is in order, and how
// long it took to arrive.
type stamp struct {
	key    int
	number uint32 // The puts of each key are numbered from 1.
	// The field "due" is the scheduled time for sending the put. It is an offset from writer.origin, the time when
	// the writer was created.
	due time.Duration
}

func (s stamp) value() []byte {
	value := make([]byte, valueBytes)
	binary.LittleEndian.PutUint32(value, uint32(s.key))
	binary.LittleEndian.PutUint32(value[4:], s.number)
	binary.LittleEndian.PutUint64(value[8:], uint64(s.due))
	return value
}

func stampOf(value []byte) (s stamp, ok bool) {
	if len(value) != valueBytes {
		return s, false
	}
	s.key = int(binary.LittleEndian.Uint32(value))
	s.number = binary.LittleEndian.Uint32(value[4:])
	s.due = time.Duration(binary.LittleEndian.Uint64(value[8:]))
	return s, true
}

// A writer produces the changes that the watchers receive. It cycles through the keys, and sends puts at a constant
// rate. Each key belongs to one goroutine (its lane), so the puts of a key stay in order.
type writer struct {
	kv      target.KV
	rate    int
	origin  time.Time
	written []uint32 // the number of puts so far, by key
	next    int      // the key of the next put
}

func newWriter(kv target.KV, sc scenario) *writer {
	return &writer{kv: kv, rate: sc.rate, origin: time.Now(), written: make([]uint32, sc.keys)}
}

// write sends puts at the writer's rate for the given duration, and returns their number. It sends at least one put.
func (w *writer) write(ctx context.Context, window time.Duration) (int, error) {
	puts := max(1, int(window.Seconds()*float64(w.rate)))
	keys, began := len(w.written), time.Now()
	lanes := make([][]int, min(maxLanes, keys))
	for n := range puts {
		lane := (w.next + n) % keys % len(lanes)
		lanes[lane] = append(lanes[lane], n)
	}
	group, ctx := errgroup.WithContext(ctx)
	for _, lane := range lanes {
		group.Go(func() error {
			for _, n := range lane {
				due := began.Add(time.Duration(n+1) * time.Second / time.Duration(w.rate))
				if err := w.put(ctx, (w.next+n)%keys, due); err != nil {
					return err
				}
			}
			return nil
		})
	}
	err := group.Wait()
	w.next = (w.next + puts) % keys
	return puts, err
}

// put waits until the scheduled time, and then writes a key. The value holds a timestamp, so that watchers can
// measure how long the change took to reach them.
//
// The timestamp is taken after the wait, so that an imprecise timer does not count as delay. An overdue put keeps its
// scheduled time, so that a backlog of puts does count.
func (w *writer) put(ctx context.Context, key int, due time.Time) error {
	if wait := time.Until(due); wait > 0 {
		if err := runner.Sleep(ctx, wait); err != nil {
			return err
		}
		due = time.Now()
	}
	ctx, cancel := context.WithTimeout(ctx, putTimeout)
	defer cancel()
	w.written[key]++
	return w.kv.Put(ctx, keyOf(key), stamp{key, w.written[key], due.Sub(w.origin)}.value())
}
