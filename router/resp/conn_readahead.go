package resp

import (
	"io"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/router/resp/wire"
)

const (
	// maxReadAhead bounds one connection's read-ahead, in parts of MaxReadBytes.
	maxReadAhead = 64 << 20 / wire.MaxReadBytes
)

// readAhead buffers input while replies are being written. Many clients send a whole pipeline
// before reading, so both sides would otherwise deadlock on full socket buffers.
type readAhead struct {
	from   io.Reader
	budget *budget.Budget
	parts  [][]byte
}

// fill reads until an error, such as a deadline, or until the buffer is full.
func (e *readAhead) fill() error {
	for {
		last := len(e.parts) - 1
		if last < 0 || len(e.parts[last]) == cap(e.parts[last]) {
			if len(e.parts) == maxReadAhead || !e.budget.TryAcquire(wire.MaxReadBytes) {
				return nil
			}
			e.parts = append(e.parts, make([]byte, 0, wire.MaxReadBytes))
			last++
		}
		part := e.parts[last]
		n, err := e.from.Read(part[len(part):cap(part)])
		e.parts[last] = part[:len(part)+n]
		if err != nil {
			return err // the next read fails too
		}
	}
}

// Read returns buffered input first, then reads from the connection.
func (e *readAhead) Read(b []byte) (int, error) {
	for len(e.parts) > 0 {
		n := copy(b, e.parts[0])
		if n < len(e.parts[0]) {
			e.parts[0] = e.parts[0][n:]
			return n, nil
		}
		e.parts = e.parts[1:]
		e.budget.Release(wire.MaxReadBytes)
		if n > 0 {
			return n, nil
		}
	}
	return e.from.Read(b)
}

// drop frees the unread input.
func (e *readAhead) drop() {
	e.budget.Release(len(e.parts) * wire.MaxReadBytes)
	e.parts = nil
}
