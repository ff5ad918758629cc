package command

import "sync"

// Buffers is memory that a Decoder reuses for each command. With a nil *Buffers, the Decoder allocates new memory
// instead.
type Buffers struct {
	step   Step
	writes []Command // its length is the most writes that any decoded command has used
}

var freeBuffers = sync.Pool{New: func() any { return new(Buffers) }}

// BorrowBuffers returns buffers that the caller must Release.
func BorrowBuffers() *Buffers { return freeBuffers.Get().(*Buffers) }

// Release returns the buffers to the pool. The last command that was decoded into them becomes invalid.
func (b *Buffers) Release() {
	b.step = Step{}
	clear(b.writes) // the commands would keep log entries alive
	b.writes = b.writes[:0]
	freeBuffers.Put(b)
}

func (b *Buffers) newStep() *Step {
	if b == nil {
		return new(Step)
	}
	return &b.step
}

// newWrites returns a slice of n commands. They may hold old data, so the caller must overwrite them.
func (b *Buffers) newWrites(n int) []Command {
	if b == nil || n > MaxBatch {
		return make([]Command, n)
	}
	if n > cap(b.writes) {
		b.writes = make([]Command, n)
	}
	b.writes = b.writes[:max(n, len(b.writes))]
	return b.writes[:n:n]
}
