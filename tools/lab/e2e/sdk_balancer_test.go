package e2e

import (
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// tcpBalancer stands for a load balancer before several machines. A connection to a dead one stays
// open, and carries nothing.
type tcpBalancer struct {
	addr string

	mu          sync.Mutex
	conns       []*balancedConn
	died        time.Time
	misdirected int           // so many new connections still go to the dead machine
	delay       time.Duration // before a new connection carries anything
}

type balancedConn struct {
	net.Conn
	accepted       time.Time
	silent, closed atomic.Bool
}

func newTCPBalancer(t *testing.T, router string) *tcpBalancer {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b := &tcpBalancer{addr: listener.Addr().String()}
	var accepting sync.WaitGroup
	accepting.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			b.admit(conn, router)
		}
	})
	t.Cleanup(func() {
		listener.Close()
		accepting.Wait()
		for _, c := range b.conns {
			c.Close()
		}
	})
	return b
}

func (b *tcpBalancer) admit(conn net.Conn, router string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	c := &balancedConn{Conn: conn, accepted: time.Now()}
	c.silent.Store(b.misdirected > 0)
	b.misdirected--
	b.conns = append(b.conns, c)
	time.AfterFunc(b.delay, func() { c.serve(router) })
}

// serve ends when the client closes the connection, or a router that is not silent does.
func (c *balancedConn) serve(addr string) {
	defer c.closed.Store(true)
	defer c.Close()
	router, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}
	defer router.Close()
	go func() {
		io.Copy(unlessSilent{c.Conn, &c.silent}, router)
		if !c.silent.Load() {
			c.Close()
		}
	}()
	io.Copy(unlessSilent{router, &c.silent}, c.Conn)
}

type unlessSilent struct {
	to     io.Writer
	silent *atomic.Bool
}

func (w unlessSilent) Write(data []byte) (int, error) {
	if w.silent.Load() {
		return len(data), nil
	}
	return w.to.Write(data)
}

// loseMachine silences all connections, and so many new ones.
func (b *tcpBalancer) loseMachine(misdirected int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.died, b.misdirected = time.Now(), misdirected
	for _, c := range b.conns {
		c.silent.Store(true)
	}
}

func (b *tcpBalancer) slowDown(delay time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.delay = delay
}

// checkFailover compares the last three attempts, up to the one that got through, with the time before
// them. A client has two connections to replace, so two of the three are for the same one. The ratio
// is about 0.1, and 0.75 if an attempt waits for the timeout of another.
func (b *tcpBalancer) checkFailover() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	live := slices.IndexFunc(b.conns, func(c *balancedConn) bool { return !c.silent.Load() })
	began := b.conns[live-2].accepted
	if before, search := began.Sub(b.died), b.conns[live].accepted.Sub(began); search > before*6/10 {
		return fmt.Errorf("%v after the machine died, three attempts to connect took %v", before, search)
	}
	return nil
}

// checkOpen fails unless the client has exactly so many connections. Those from before a machine died
// do not count, because grpcio keeps the sockets of the last two failures.
func (b *tcpBalancer) checkOpen(want int) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	var open []int
	for i, c := range b.conns {
		if !c.closed.Load() && c.accepted.After(b.died) {
			open = append(open, i)
		}
	}
	if len(open) != want {
		return fmt.Errorf("of %d connections, %v are open: want %d", len(b.conns), open, want)
	}
	return nil
}
