package command

import "sync"

// Buffers is memory that a Decoder reuses for each command. With a nil *Buffers, the Decoder allocates new memory
// instead.
type Buffers struct {
	step Step
	// The slice "writes" is reused for Command.Writes. Its length is the largest number of writes in any command
	// decoded so far.
	writes []Command
}

var freeBuffers = sync.Pool{New: func() any { return new(Buffers) }}

// BorrowBuffers returns buffers that the caller must Release.
func BorrowBuffers() *Buffers { return freeBuffers.Get().(*Buffers) }

// Release returns the buffers to the pool. The last command that was decoded into them becomes invalid.
func (b *Buffers) Release() {
	b.step = Step{}
	clear(b.writes) // The commands point into log entries, which could otherwise not be garbage collected.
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
