package spread

import (
	"sync/atomic"
	"time"
)

// window bounds the batches that a round's scan has in flight, because the writes of clients queue behind them. Changed
// keys are exempt, since the copy must keep up with those. A nil window sets no bound.
type window struct {
	slots   chan struct{}
	wasSlow atomic.Bool
}

// next returns the window of the following round.
func (w *window) next() *window {
	width := 2
	switch {
	case w == nil:
	case w.wasSlow.Load():
		width = max(1, cap(w.slots)/2)
	default:
		width = min(writesInFlight, cap(w.slots)+1)
	}
	return &window{slots: make(chan struct{}, width)}
}

// enter waits until a batch may be sent.
func (w *window) enter() (leave func()) {
	if w == nil {
		return func() {}
	}
	w.slots <- struct{}{}
	began := time.Now()
	return func() {
		if time.Since(began) > slowBatch {
			w.wasSlow.Store(true)
		}
		<-w.slots
	}
}
