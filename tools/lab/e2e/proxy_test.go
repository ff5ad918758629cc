package e2e

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// flakyProxy forwards connections to a process and periodically breaks them all. Data in
// flight is lost in both directions.
type flakyProxy struct {
	to       string
	listener net.Listener
	cuts     atomic.Int64
	carrying sync.WaitGroup

	mu   sync.Mutex
	ends map[net.Conn]struct{} // of the open connections
}

// cutEvery is how long a connection lives at most.
const cutEvery = 250 * time.Millisecond

// newFlakyProxy serves until the test ends.
func newFlakyProxy(t *testing.T, to string) *flakyProxy {
	t.Helper()
	p, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	made := &flakyProxy{to: to, listener: p, ends: map[net.Conn]struct{}{}}
	cut := time.NewTicker(cutEvery)
	done := make(chan struct{})
	made.carrying.Go(made.accept)
	made.carrying.Go(func() {
		for {
			select {
			case <-cut.C:
				made.cut()
			case <-done:
				return
			}
		}
	})
	t.Cleanup(func() {
		cut.Stop()
		close(done)
		_ = p.Close()
		made.cut()
		made.carrying.Wait()
	})
	return made
}

func (p *flakyProxy) addr() string { return p.listener.Addr().String() }

func (p *flakyProxy) accept() {
	for {
		from, err := p.listener.Accept()
		if err != nil {
			return // the test has ended
		}
		to, err := net.Dial("tcp", p.to)
		if err != nil {
			_ = from.Close() // the process is dead
			continue
		}
		p.mu.Lock()
		p.ends[from], p.ends[to] = struct{}{}, struct{}{}
		p.mu.Unlock()
		p.carrying.Go(func() { p.forward(from, to) })
		p.carrying.Go(func() { p.forward(to, from) })
	}
}

// forward copies until one end is closed, and closes the other.
func (p *flakyProxy) forward(from, to net.Conn) {
	_, _ = io.Copy(to, from) // ends when the connection is cut
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, end := range []net.Conn{from, to} {
		_ = end.Close()
		delete(p.ends, end)
	}
}

func (p *flakyProxy) cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.ends) > 0 {
		p.cuts.Add(1)
	}
	for end := range p.ends {
		_ = end.Close()
	}
}
