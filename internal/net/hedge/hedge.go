// Package hedge connects to an address that may be a load balancer's. After a machine has died, its connections stay
// open and silent, and the balancer sends new connections there until it notices. gRPC makes one attempt at a time,
// so each attempt that reaches the dead machine would delay the client by dial.Timeout. This package makes
// overlapping attempts instead.
//
// A Conn owns its gRPC channels. The package imports no protocol.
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
	// minPause and maxPause bound the pause before Conn.search opens another spare gRPC channel. Within the bounds,
	// the pause equals the time that the search has run. A search thus opens at most seven channels, after 0.25, 0.5,
	// 1, 2, 4, 6 and 8 seconds. A server that is merely slow gets few extra connections.
	minPause = 250 * time.Millisecond
	maxPause = 2 * time.Second
	// connectWait bounds the wait in Acquire, whose caller may have another address to try. Connecting continues in
	// the background.
	connectWait = 3 * time.Second
)

// Conn is a gRPC connection that replaces its channel (a grpc.ClientConn) when the channel does not work.
//
// New calls use the current channel. While that channel is not ready, the search method opens spare channels, and the
// first that is ready wins. Earlier attempts continue meanwhile, so a slow server is still reached. A call is sent on
// one channel only. A replaced channel stays open until its calls have ended.
type Conn struct {
	open     func() (*grpc.ClientConn, error)
	searches sync.WaitGroup

	mu       sync.Mutex
	current  *channel
	channels map[*channel]bool // the current channel, and replaced channels that are still in use
	closed   bool
}

type channel struct {
	*grpc.ClientConn

	isCurrent context.Context // ends when the channel is replaced or closed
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
	c := &Conn{open: open, channels: map[*channel]bool{}}
	c.install(first)
	return c, nil
}

// Acquire returns a gRPC channel that stays open until ctx ends. The caller must end ctx. If the channel has failed
// to connect, calls on it fail at once with the cause.
func (c *Conn) Acquire(ctx context.Context) (*grpc.ClientConn, error) {
	waiting, cancel := context.WithTimeout(ctx, connectWait)
	defer cancel()
	return c.acquire(ctx, waiting)
}

// acquire returns a channel that stays open until ctx ends. The second context bounds only the wait for that channel.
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

// Report tells the Conn the result of a call that a healthy server would have answered in time. If the call timed
// out, new calls get another channel.
func (c *Conn) Report(used *grpc.ClientConn, result error) {
	if status.Code(result) != codes.DeadlineExceeded || used.GetState() != connectivity.Ready {
		return
	}
	if next, err := c.open(); err == nil { // no error is expected: the same options worked in New
		c.replace(used, next)
	}
}

// Invoke implements grpc.ClientConnInterface, and passes the result to Report. Like gRPC, it waits for a slow
// connection as long as ctx allows.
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

// GetState returns the state of the current channel.
func (c *Conn) GetState() connectivity.State {
	ch := c.use()
	defer c.release(ch)
	return ch.GetState()
}

// WaitForStateChange returns true when the current channel has left a state or is replaced, and false
// when ctx ends.
func (c *Conn) WaitForStateChange(ctx context.Context, from connectivity.State) bool {
	ch := c.use()
	defer c.release(ch)
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	if from != connectivity.Shutdown { // no state follows Shutdown
		stop := context.AfterFunc(ch.isCurrent, cancel)
		defer stop()
	}
	ch.WaitForStateChange(waiting, from)
	return ctx.Err() == nil
}

// Connect starts a search for a working channel, unless a search is already running.
func (c *Conn) Connect() {
	c.mu.Lock()
	defer c.mu.Unlock()
	ch := c.current
	ch.Connect() // Connect the channel here, because a search that is just ending would not do so.
	if c.closed || ch.searching {
		return
	}
	ch.searching = true
	c.searches.Go(func() { c.search(ch) })
}

// Close closes all channels, and so ends their calls.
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

// search opens spare gRPC channels until the given channel is ready or replaced, for at most dial.Timeout. The search
// continues after the given channel has failed to connect, because gRPC's next attempt may hang without any change of
// state.
func (c *Conn) search(ch *channel) {
	ctx, cancel := context.WithTimeout(ch.isCurrent, dial.Timeout)
	defer cancel()
	for age := minPause; age < dial.Timeout; age += min(age, maxPause) {
		c.searches.Go(func() { c.trySpare(ctx, ch, age) })
	}
	for connect(ctx, ch.ClientConn) == connectivity.TransientFailure && ctx.Err() == nil {
		ch.WaitForStateChange(ctx, connectivity.TransientFailure)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	ch.searching = false
}

// trySpare waits for the delay, and then tries once to connect a new channel. On success, the new channel replaces
// ch.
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
	if connect(ctx, spare) != connectivity.Ready || ctx.Err() != nil {
		spare.Close()
		return
	}
	c.replace(ch.ClientConn, spare)
}

// connect returns the state of a channel once it has connected or failed, or ctx has ended.
func connect(ctx context.Context, conn *grpc.ClientConn) connectivity.State {
	for {
		conn.Connect()
		state := conn.GetState()
		if state != connectivity.Idle && state != connectivity.Connecting || !conn.WaitForStateChange(ctx, state) {
			return state
		}
	}
}

// replace makes its second argument the current channel, provided that its first argument is still the current
// channel. Otherwise it closes the second argument.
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

// install makes the given connection the current channel. The channel starts with one user, which is the Conn itself.
// The caller holds c.mu.
func (c *Conn) install(conn *grpc.ClientConn) {
	isCurrent, retire := context.WithCancel(context.Background())
	c.current = &channel{ClientConn: conn, isCurrent: isCurrent, retire: retire, users: 1}
	c.channels[c.current] = true
}

// use returns the current channel, which the caller must release.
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
