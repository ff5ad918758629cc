package resp

import (
	"io"

	"github.com/miruvor/miruvor/internal/budget"
)

const (
	// maxEarly bounds what is read of one client while it does not take its answers,
	// in parts of maxReadBytes.
	maxEarly = 64 << 20 / maxReadBytes
)

// early is what a client sent while its answers were being written. Libraries send
// all of a pipeline before they read the first answer. If nobody read meanwhile,
// both sides would wait for each other once the network holds no more.
type early struct {
	from   io.Reader
	budget *budget.Budget
	parts  [][]byte
}

// listen reads until the connection fails, which a deadline makes it do, and says how,
// or until there is no room.
func (e *early) listen() error {
	for {
		last := len(e.parts) - 1
		if last < 0 || len(e.parts[last]) == cap(e.parts[last]) {
			if len(e.parts) == maxEarly || !e.budget.TryAcquire(maxReadBytes) {
				return nil
			}
			e.parts = append(e.parts, make([]byte, 0, maxReadBytes))
			last++
		}
		part := e.parts[last]
		n, err := e.from.Read(part[len(part):cap(part)])
		e.parts[last] = part[:len(part)+n]
		if err != nil {
			return err // the next reader hears of it, too
		}
	}
}

// Read returns what was read early, and then what comes.
func (e *early) Read(b []byte) (int, error) {
	for len(e.parts) > 0 {
		n := copy(b, e.parts[0])
		if n < len(e.parts[0]) {
			e.parts[0] = e.parts[0][n:]
			return n, nil
		}
		e.parts = e.parts[1:]
		e.budget.Release(maxReadBytes)
		if n > 0 {
			return n, nil
		}
	}
	return e.from.Read(b)
}

// drop gives back what nobody will read.
func (e *early) drop() {
	e.budget.Release(len(e.parts) * maxReadBytes)
	e.parts = nil
}
