package vtcodec

import (
	"runtime"
	"sync/atomic"

	"google.golang.org/grpc/mem"

	"github.com/miruvor/miruvor/internal/budget"
)

// Charged is an outgoing message whose bytes count against a memory budget until gRPC has written or dropped the
// message. Without a budget, gRPC would queue any amount of data for a client that does not read.
type Charged struct {
	Message

	Budget *budget.Budget
	Bytes  int
}

// Charge wraps a message, so that n bytes return to the memory budget once gRPC has written or dropped the message.
// The caller must have acquired those bytes already. The result must be sent exactly once.
func Charge(m Message, b *budget.Budget, n int) any {
	if n == 0 {
		return m
	}
	return &Charged{m, b, n}
}

func (c *Charged) marshal() (mem.BufferSlice, error) {
	pool := &releasingPool{Buffers, &charge{budget: c.Budget}}
	pool.charge.bytes.Store(int64(c.Bytes))
	runtime.AddCleanup(pool, (*charge).release, pool.charge)
	b := pool.Get(c.SizeVT())
	if err := fill(c.Message, *b); err != nil {
		pool.Put(b)
		return nil, err
	}
	return mem.BufferSlice{mem.NewBuffer(b, pool)}, nil
}

// releasingPool releases the memory reservation of one message when gRPC frees the message's buffer.
//
// If a connection breaks, gRPC never frees its queued buffers. The reservation is then released only when the buffer
// is garbage collected. That can take long: buffers are reused across connections, and an idle connection may still
// have a stale pointer to this one.
type releasingPool struct {
	mem.BufferPool

	charge *charge
}

func (p *releasingPool) Put(b *[]byte) {
	p.BufferPool.Put(b)
	p.charge.release()
}

// charge is the memory reservation of one message. If gRPC drops the message, a garbage collector cleanup releases
// the charge. So a charge must not refer to the message, or the cleanup would never run.
type charge struct {
	budget *budget.Budget
	bytes  atomic.Int64
}

func (c *charge) release() { c.budget.Release(int(c.bytes.Swap(0))) }
