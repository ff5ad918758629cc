package load

import (
	"sync"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"github.com/miruvor/miruvor/tools/internal/workload"
)

// The latency histograms have three significant digits, and hold values of up to ten minutes.
const (
	maxMicros = int64(10 * time.Minute / time.Microsecond)
	digits    = 3
)

func newHistogram() *hdr.Histogram { return hdr.New(1, maxMicros, digits) }

// tally holds the latencies and the counts of operations and errors for some period of a measurement.
type tally struct {
	// latency has a histogram for each kind of operation. An entry is nil until that kind first occurs.
	latency [workload.Kinds]*hdr.Histogram
	errors  map[string]int64
	done    int64 // the operations that were answered after the warm-up, and before the measurement ended
	missing int64
	unsent  int64
}

func (t *tally) add(kind workload.Kind, took time.Duration) {
	if t.latency[kind] == nil {
		t.latency[kind] = newHistogram()
	}
	// RecordValue cannot fail, because the value is clamped to the histogram's bounds.
	_ = t.latency[kind].RecordValue(min(max(took.Microseconds(), 1), maxMicros))
}

func (t *tally) merge(o *tally) {
	for kind, h := range o.latency {
		if h == nil {
			continue
		}
		if t.latency[kind] == nil {
			t.latency[kind] = newHistogram()
		}
		t.latency[kind].Merge(h)
	}
	for reason, n := range o.errors {
		t.fail(reason, n)
	}
	t.done += o.done
	t.missing += o.missing
	t.unsent += o.unsent
}

func (t *tally) fail(reason string, n int64) {
	if t.errors == nil {
		t.errors = map[string]int64{}
	}
	t.errors[reason] += n
}

// all returns one histogram with the latencies of all kinds of operations.
func (t *tally) all() *hdr.Histogram {
	sum := newHistogram()
	for _, h := range t.latency {
		if h != nil {
			sum.Merge(h)
		}
	}
	return sum
}

func (t *tally) failures() (n int64) {
	for _, count := range t.errors {
		n += count
	}
	return n
}

// recorder collects latencies and errors from the goroutines that send operations. They share a fixed number of
// buffers (stripes), each with its own lock. A single buffer would be contended, and one per goroutine would take too
// much memory.
type recorder struct{ stripes []stripe }

type stripe struct {
	mu  sync.Mutex
	now *tally
}

const maxStripes = 8

func newRecorder(callers int) *recorder {
	r := &recorder{stripes: make([]stripe, min(callers, maxStripes))}
	for i := range r.stripes {
		r.stripes[i].now = &tally{}
	}
	return r
}

// The method "note" records the result of an operation. To reduce lock contention, results are spread over several
// buffers (stripes). "caller" is the index of the calling goroutine, and selects the buffer. The callback updates
// that buffer while its lock is held.
func (r *recorder) note(caller int, what func(*tally)) {
	s := &r.stripes[caller%len(r.stripes)]
	s.mu.Lock()
	defer s.mu.Unlock()
	what(s.now)
}

// drain returns the latencies and counts that were recorded since the previous call, and resets them.
func (r *recorder) drain() *tally {
	sum := &tally{}
	for i := range r.stripes {
		s := &r.stripes[i]
		s.mu.Lock()
		old := s.now
		s.now = &tally{}
		s.mu.Unlock()
		sum.merge(old)
	}
	return sum
}
