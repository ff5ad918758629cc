// Package hedge connects quickly through a load balancer, even if a machine behind the balancer has died. Connections
// to that machine stay open and silent, and the balancer keeps sending it new connections until it notices the
// failure. gRPC makes one attempt at a time, so each attempt that reaches the dead machine would delay the client by
// dial.Timeout. This package makes overlapping attempts instead.
//
// A Conn owns its gRPC connections, which gRPC calls channels. The package imports none of the project's protobuf
// packages.
package hedge

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/net/dial"
)

const (
	// If a gRPC connection is slow to become ready, extra connection attempts run in parallel. The pause between
	// their starts grows from minPause to maxPause, so that a slow server gets few extra connections. The attempts
	// start after 0.25, 0.5, 1, 2, 4, 6 and 8 seconds. All of them are cancelled once dial.Timeout has passed.
	// After a slow success, the first pause is longer (see [Conn.connect]).
	minPause = 250 * time.Millisecond
	maxPause = 2 * time.Second
	// connectWait bounds how long Conn.Acquire waits for a connection, because its caller may have another address to
	// try. Connecting continues in the background.
	connectWait = 3 * time.Second
)

// Conn is a gRPC connection that replaces its channel (a grpc.ClientConn) when the channel does not work.
//
// While the current channel is not ready, the Conn opens spare channels. All of them keep trying to connect, so even
// a slow server is reached. The first channel to become ready is used for new calls.
//
// Each call is sent on one channel only. A replaced channel stays open until its calls have ended.
type Conn struct {
	open     func() (*grpc.ClientConn, error)
	searches sync.WaitGroup

	mu       sync.Mutex
	current  *channel
	channels map[*channel]bool // the current gRPC connection, and replaced ones that are still in use
	closed   bool
	// firstPause is how long the next search waits before its first spare attempt.
	firstPause time.Duration
}

type channel struct {
	*grpc.ClientConn

	isCurrent context.Context // ends when this gRPC connection is replaced or closed
	retire    context.CancelFunc

	// Conn.mu guards the fields below.
	users     int
	searching bool
}

// New returns a Conn for the target. The Conn connects when it is first used.
func New(target string, options ...grpc.DialOption) (*Conn, error) {
	open := func() (*grpc.ClientConn, error) { return dial.GRPC(target, options...) }
	first, err := open()
	if err != nil {
		return nil, err
	}
	c := &Conn{open: open, channels: map[*channel]bool{}, firstPause: minPause}
	c.install(first)
	return c, nil
}

// Acquire returns a gRPC connection that stays open until ctx ends. The caller must cancel ctx to release it. Acquire
// returns a connection even if connecting has failed. Calls on such a connection fail at once, with the error from
// connecting.
func (c *Conn) Acquire(ctx context.Context) (*grpc.ClientConn, error) {
	waiting, cancel := context.WithTimeout(ctx, connectWait)
	defer cancel()
	return c.acquire(ctx, waiting)
}

// acquire waits until connecting has succeeded or failed, and returns the gRPC connection. The connection stays open
// until ctx ends. The second context limits only the wait: if it ends too soon, acquire returns an error.
func (c *Conn) acquire(ctx, waiting context.Context) (*grpc.ClientConn, error) {
	for {
		ch := c.use()
		state := ch.GetState()
		if state != connectivity.Ready {
			c.Connect()
		}
		if state != connectivity.Idle && state != connectivity.Connecting {
			context.AfterFunc(ctx, func() { c.release(ch) })
			return ch.ClientConn, nil
		}
		c.release(ch)
		if !c.WaitForStateChange(waiting, state) {
			return nil, status.Error(codes.Unavailable, "still connecting")
		}
	}
}

// Report tells the Conn the result of a call. The Conn takes a timeout as a sign of a dead server, and opens a new
// gRPC connection for later calls. So do not report calls that can time out on a healthy server.
func (c *Conn) Report(used *grpc.ClientConn, result error) {
	if status.Code(result) != codes.DeadlineExceeded || used.GetState() != connectivity.Ready {
		return
	}
	if next, err := c.open(); err == nil { // no error is expected: the same options worked in New
		c.replace(used, next)
	}
}

// Invoke implements grpc.ClientConnInterface. Like gRPC, it waits for a slow connection as long as ctx allows. If the
// call times out, later calls use a new connection (see Report).
func (c *Conn) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn, err := c.acquire(ctx, ctx)
	if err != nil {
		return err
	}
	err = conn.Invoke(ctx, method, request, response, options...)
	c.Report(conn, err)
	return err
}

// NewStream implements grpc.ClientConnInterface. The caller must cancel ctx when it has finished with the stream.
func (c *Conn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	conn, err := c.acquire(ctx, ctx)
	if err != nil {
		return nil, err
	}
	return conn.NewStream(ctx, desc, method, options...)
}

// GetState returns the state of the gRPC connection that new calls use.
func (c *Conn) GetState() connectivity.State {
	ch := c.use()
	defer c.release(ch)
	return ch.GetState()
}

// WaitForStateChange waits until the current gRPC connection leaves the given state or is replaced. It returns false
// if ctx ends first.
func (c *Conn) WaitForStateChange(ctx context.Context, from connectivity.State) bool {
	ch := c.use()
	defer c.release(ch)
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	// End the wait below when the connection is replaced or closed. Skip this if the caller already knows that the
	// connection is closed (Shutdown). The wait would then end at once, although nothing has changed.
	if from != connectivity.Shutdown {
		stop := context.AfterFunc(ch.isCurrent, cancel)
		defer stop()
	}
	ch.WaitForStateChange(waiting, from)
	return ctx.Err() == nil
}

// Connect starts connecting in the background, unless that is already under way. If the first attempt is slow,
// further attempts run in parallel.
func (c *Conn) Connect() {
	c.mu.Lock()
	defer c.mu.Unlock()
	ch := c.current
	// Start connecting even if ch.searching says that a background goroutine is already doing so. That goroutine may
	// be about to exit, and the code below would not start a new one.
	ch.Connect()
	if c.closed || ch.searching {
		return
	}
	ch.searching = true
	pause := c.firstPause
	c.searches.Go(func() { c.search(ch, pause) })
}

// Close closes all underlying gRPC connections, and so ends their calls.
func (c *Conn) Close() error {
	c.mu.Lock()
	channels := c.channels
	c.channels, c.closed = nil, true
	c.mu.Unlock()
	var errs []error
	for ch := range channels {
		errs = append(errs, ch.Close())
		ch.retire()
	}
	c.searches.Wait()
	return errors.Join(errs...)
}

// search looks for a working replacement while ch is still connecting, by opening extra gRPC connections in parallel.
// It stops when ch is ready or has been replaced, or after dial.Timeout.
//
// The search continues if ch fails to connect. gRPC then retries ch, but that retry may hang.
func (c *Conn) search(ch *channel, firstPause time.Duration) {
	ctx, cancel := context.WithTimeout(ch.isCurrent, dial.Timeout)
	defer cancel()
	for age := firstPause; age < dial.Timeout; age += min(age, maxPause) {
		c.searches.Go(func() { c.trySpare(ctx, ch, age) })
	}
	for c.connect(ctx, ch.ClientConn) == connectivity.TransientFailure && ctx.Err() == nil {
		ch.WaitForStateChange(ctx, connectivity.TransientFailure)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	ch.searching = false
}

// trySpare waits for the delay, and then tries once to open an extra gRPC connection. On success, the new connection
// replaces ch.
func (c *Conn) trySpare(ctx context.Context, ch *channel, delay time.Duration) {
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		return
	}
	spare, err := c.open()
	if err != nil {
		return // not expected: the same options worked in New
	}
	if c.connect(ctx, spare) != connectivity.Ready || ctx.Err() != nil {
		spare.Close()
		return
	}
	c.replace(ch.ClientConn, spare)
}

// connect makes conn connect, and waits until it succeeds, it fails or ctx ends. It returns the state of conn at that
// time.
//
// A slow success shows a busy server, and not a dead machine. So the next search waits twice as long before it adds attempts.
// Otherwise the spare handshakes of many clients could keep a server so busy that they all reconnect again and again.
func (c *Conn) connect(ctx context.Context, conn *grpc.ClientConn) connectivity.State {
	for began := time.Now(); ; {
		conn.Connect()
		state := conn.GetState()
		if state == connectivity.Ready {
			c.mu.Lock()
			c.firstPause = min(max(2*time.Since(began), minPause), maxPause)
			c.mu.Unlock()
		}
		if (state != connectivity.Idle && state != connectivity.Connecting) || !conn.WaitForStateChange(ctx, state) {
			return state
		}
	}
}

// replace makes new calls use the gRPC connection "next" instead of "old". If "old" is no longer the current
// connection, replace closes "next" and changes nothing.
func (c *Conn) replace(old, next *grpc.ClientConn) {
	c.mu.Lock()
	ch := c.current
	if c.closed || ch.ClientConn != old {
		c.mu.Unlock()
		next.Close()
		return
	}
	c.install(next)
	c.mu.Unlock()
	ch.retire()
	c.release(ch)
}

// install makes new calls use the given gRPC connection. The connection's reference count starts at 1, for the
// reference that c holds. The caller holds c.mu.
func (c *Conn) install(conn *grpc.ClientConn) {
	isCurrent, retire := context.WithCancel(context.Background())
	c.current = &channel{ClientConn: conn, isCurrent: isCurrent, retire: retire, users: 1}
	c.channels[c.current] = true
}

// use returns the current gRPC connection, and increments its reference count. The caller must pass it to c.release.
func (c *Conn) use() *channel {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.current.users++
	return c.current
}

func (c *Conn) release(ch *channel) {
	c.mu.Lock()
	ch.users--
	unused := ch.users == 0 && !c.closed
	if unused {
		delete(c.channels, ch)
	}
	c.mu.Unlock()
	if unused {
		go ch.Close() // Close can block for seconds if the server is unresponsive
	}
}
