// Package delay makes the network and the disk of one machine as slow as those of a cloud. It needs no
// privileges: a TCP proxy holds bytes back (proxy.go), and strace holds syncs back (syncs.go).
package delay

import (
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// Each direction of a connection buffers at most maxChunks reads, of up to chunkBytes bytes each.
	chunkBytes, maxChunks = 64 << 10, 256
	probes                = 101
)

// Proxy forwards TCP connections on loopback, and simulates network latency. It delays each direction by half of the
// configured round-trip time.
type Proxy struct {
	listener net.Listener
	oneWay   time.Duration
	cancel   context.CancelFunc
	running  sync.WaitGroup
}

// NewProxy listens on a free port. The target need not listen yet. The caller must Close the proxy.
func NewProxy(target string, roundTrip time.Duration) (*Proxy, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &Proxy{listener: listener, oneWay: roundTrip / 2, cancel: cancel}
	p.running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			p.running.Go(func() { p.serve(ctx, client, target) })
		}
	})
	return p, nil
}

// Addr returns the address on which the proxy listens.
func (p *Proxy) Addr() string { return p.listener.Addr().String() }

// Close ends all connections.
func (p *Proxy) Close() {
	p.listener.Close()
	p.cancel()
	p.running.Wait()
}

// serve forwards one connection. When either direction ends, it closes both.
func (p *Proxy) serve(ctx context.Context, client net.Conn, target string) {
	defer client.Close()
	server, err := new(net.Dialer).DialContext(ctx, "tcp", target)
	if err != nil {
		return
	}
	defer server.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, ends := range [][2]net.Conn{{client, server}, {server, client}} {
		chunks := make(chan chunk, maxChunks)
		p.running.Go(func() { p.receive(ctx, ends[0], chunks) })
		p.running.Go(func() {
			_ = deliver(chunks, ends[1]) // The error is ignored, because both peers see the connection close.
			cancel()
		})
	}
	<-ctx.Done()
}

// chunk holds the bytes of one read from a connection, and the time at which to forward them.
type chunk struct {
	data []byte
	due  time.Time
}

func (p *Proxy) receive(ctx context.Context, from io.Reader, chunks chan<- chunk) {
	defer close(chunks)
	buffer := make([]byte, chunkBytes)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		select {
		case chunks <- chunk{bytes.Clone(buffer[:n]), time.Now().Add(p.oneWay)}:
		case <-ctx.Done():
			return
		}
	}
}

// deliver writes each chunk of bytes when its delay has passed. It waits on a timerfd, because Go's timers are too
// coarse: an idle program rounds them up to a millisecond.
func deliver(chunks <-chan chunk, to io.Writer) error {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return err
	}
	timer := os.NewFile(uintptr(fd), "timer")
	defer timer.Close()
	var expirations [8]byte
	for c := range chunks {
		if wait := time.Until(c.due); wait > 0 {
			if err := unix.TimerfdSettime(fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(wait.Nanoseconds())}, nil); err != nil {
				return err
			}
			if _, err := timer.Read(expirations[:]); err != nil {
				return err
			}
		}
		if _, err := to.Write(c.data); err != nil {
			return err
		}
	}
	return nil
}

// MeasureRoundTrip measures the delay that a Proxy really adds when it is configured with roundTrip. It returns the
// median round-trip time to a local echo server.
func MeasureRoundTrip(roundTrip time.Duration) (time.Duration, error) {
	echo, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	defer echo.Close()
	go func() {
		if conn, err := echo.Accept(); err == nil {
			defer conn.Close()
			_, _ = io.Copy(conn, conn) // if echoing fails, the client below gets an error
		}
	}()
	p, err := NewProxy(echo.Addr().String(), roundTrip)
	if err != nil {
		return 0, err
	}
	defer p.Close()
	conn, err := net.Dial("tcp", p.Addr())
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	times, message := make([]time.Duration, probes), []byte{0}
	for i := range times {
		began := time.Now()
		if _, err := conn.Write(message); err != nil {
			return 0, err
		}
		if _, err := conn.Read(message); err != nil {
			return 0, err
		}
		times[i] = time.Since(began)
	}
	return median(times), nil
}

func median(times []time.Duration) time.Duration {
	slices.Sort(times)
	return times[len(times)/2]
}
