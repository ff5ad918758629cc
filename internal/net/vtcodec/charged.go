package vtcodec

import (
	"runtime"
	"sync/atomic"

	"google.golang.org/grpc/mem"

	"github.com/miruvor/miruvor/internal/budget"
)

// Charged is a message that holds Bytes of a Budget. The transport releases them
// when it has written or dropped the message. Without a budget, gRPC queues any
// amount for a client that does not read.
type Charged struct {
	Message

	Budget *budget.Budget
	Bytes  int
}

// Charge attaches n bytes, already acquired from b, to m. Send the result once.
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

// releasingPool releases a message's charge when gRPC returns the message's buffer. gRPC does not return the buffers
// that are queued on a broken connection, so a garbage collection cleanup releases their charges. Any other
// connection can delay one such cleanup until it reads its next message, because its framer still points to its last
// buffer, which gRPC has reused.
type releasingPool struct {
	mem.BufferPool

	charge *charge
}

func (p *releasingPool) Put(b *[]byte) {
	p.BufferPool.Put(b)
	p.charge.release()
}

// charge must not refer to the message, or it would keep the message alive.
type charge struct {
	budget *budget.Budget
	bytes  atomic.Int64
}

func (c *charge) release() { c.budget.Release(int(c.bytes.Swap(0))) }
