package vtcodec

import (
	"runtime"
	"sync/atomic"

	"google.golang.org/grpc/mem"

	"github.com/miruvor/miruvor/internal/budget"
)

// Charged is a message together with the bytes that it has acquired from a budget. The transport releases the bytes
// when it has written or dropped the message. Without a budget, gRPC would queue any amount for a client that does
// not read.
type Charged struct {
	Message

	Budget *budget.Budget
	Bytes  int
}

// Charge attaches to a message the n bytes that the caller has already acquired from the budget. The result must be
// sent exactly once.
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

// releasingPool releases a message's charge when gRPC returns the message's buffer.
//
// gRPC does not return the buffers that are queued on a broken connection, so a garbage collection cleanup releases
// their charges. Any other connection can delay one such cleanup. That connection's framer keeps pointing to its last
// buffer until it reads its next message, even if gRPC has reused the buffer.
type releasingPool struct {
	mem.BufferPool

	charge *charge
}

func (p *releasingPool) Put(b *[]byte) {
	p.BufferPool.Put(b)
	p.charge.release()
}

// charge records the bytes that a message holds of a budget. It must not refer to the message, because the reference
// would keep the message from being garbage collected.
type charge struct {
	budget *budget.Budget
	bytes  atomic.Int64
}

func (c *charge) release() { c.budget.Release(int(c.bytes.Swap(0))) }
