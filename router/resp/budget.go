package resp

import "sync/atomic"

const (
	// freeBytes of each command, and answers no larger, are not counted: the number
	// of connections bounds them, and the counting would cost more than they do.
	freeBytes = 32 << 10
	// maxFreeBytes is what such answers may come to on one connection at a time: one
	// MGET may ask for half a million.
	maxFreeBytes = 1 << 20
)

// budget is the memory that all connections together may hold for large
// commands that arrive and large answers that leave.
type budget struct {
	max  int64
	held atomic.Int64
}

// grow lets something of so many bytes become larger. It is false, and changes
// nothing, if there is not so much left.
func (b *budget) grow(from, to int) bool {
	more := counted(to) - counted(from)
	return more <= 0 || b.take(int(more), false)
}

// shrink gives all of something back.
func (b *budget) shrink(from int) {
	if n := counted(from); n > 0 {
		b.held.Add(-n)
	}
}

// take counts all of an answer. It is false, and changes nothing, if there is not so
// much left, unless it must be kept.
func (b *budget) take(n int, must bool) bool {
	for now := b.held.Load(); must || now+int64(n) <= b.max; now = b.held.Load() {
		if b.held.CompareAndSwap(now, now+int64(n)) {
			return true
		}
	}
	return false
}

// give gives an answer back.
func (b *budget) give(n int) { b.held.Add(int64(-n)) }

func counted(n int) int64 { return int64(max(0, n-freeBytes)) }
