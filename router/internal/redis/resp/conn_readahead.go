package resp

import (
	"io"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// readAhead buffers input while replies are being written. Many clients send a whole pipeline
// before reading, so both sides would otherwise deadlock on full socket buffers.
type readAhead struct {
	from   io.Reader
	budget *budget.Budget
	chunks [][]byte
}

// fill buffers input from the connection until the buffer is full or a read fails, for example at its deadline.
func (e *readAhead) fill() error {
	for {
		last := len(e.chunks) - 1
		if last < 0 || len(e.chunks[last]) == cap(e.chunks[last]) {
			if len(e.chunks) == maxReadAhead || !e.budget.TryAcquire(wire.MaxReadBytes) {
				return nil
			}
			e.chunks = append(e.chunks, make([]byte, 0, wire.MaxReadBytes))
			last++
		}
		chunk := e.chunks[last]
		n, err := e.from.Read(chunk[len(chunk):cap(chunk)])
		e.chunks[last] = chunk[:len(chunk)+n]
		if err != nil {
			return err // the error need not be stored, because a broken connection fails the next read too
		}
	}
}

// Read returns buffered input first, then reads from the connection.
func (e *readAhead) Read(b []byte) (int, error) {
	for len(e.chunks) > 0 {
		n := copy(b, e.chunks[0])
		if n < len(e.chunks[0]) {
			e.chunks[0] = e.chunks[0][n:]
			return n, nil
		}
		e.chunks = e.chunks[1:]
		e.budget.Release(wire.MaxReadBytes)
		if n > 0 {
			return n, nil
		}
	}
	return e.from.Read(b)
}

// drop frees the unread input.
func (e *readAhead) drop() {
	e.budget.Release(len(e.chunks) * wire.MaxReadBytes)
	e.chunks = nil
}
