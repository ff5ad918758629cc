package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
)

// Options tune a Client. The zero value is fit for use.
type Options struct {
	// Credentials secure the connections. Nil means none: plain text.
	Credentials credentials.TransportCredentials
	// Dial, if set, opens connections in place of the TCP dialer.
	Dial dial.Func
	// User and Secret identify the user of a tool. Secret is a password or a token.
	User, Secret string
	// Cluster, unless it is zero, makes the client accept only placement drivers of that cluster, as Client.Bind
	// does.
	Cluster ident.ClusterID
	// Member names the store or router that owns the client, such as "store at 10.0.0.1:7610", for cluster health.
	// Tools leave it empty. If only drivers of another cluster answer, a client with a Member keeps trying, whereas a
	// tool gets an error.
	Member string
	// TLS names the certificate files of the store or router that owns the client. The client reports any problems
	// with these files to the placement driver, which shows them in cluster health.
	TLS tlsconfig.Files
	// Log gets a warning when no placement driver can be reached. Each cause is logged once, not at every retry. If
	// Log is nil, nothing is logged.
	Log *slog.Logger
	// CallTimeout bounds one attempt at one endpoint; a call may make several attempts. The default is 2 s. With a
	// shorter timeout the client moves on to the next endpoint sooner, but may give up on a slow endpoint that would
	// have answered.
	CallTimeout time.Duration
	// MaxBackoff is the longest pause before the client tries again after all endpoints have failed. It thus also
	// bounds how long the client takes to notice that a leader is back. The default is 2 s.
	MaxBackoff time.Duration
}

func (o Options) withDefaults() Options {
	if o.Credentials == nil {
		o.Credentials = insecure.NewCredentials()
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.CallTimeout == 0 {
		o.CallTimeout = 2 * time.Second
	}
	if o.MaxBackoff == 0 {
		o.MaxBackoff = 2 * time.Second
	}
	return o
}

// Client calls the leading placement driver. It is safe for concurrent use.
type Client struct {
	options   Options
	endpoints []string // the addresses that were passed to Open, without duplicates
	router    string   // the endpoint that is a router and forwards calls, if any; see Find
	// connectWait is how long the client waits for one connection before it tries the next endpoint.
	connectWait time.Duration
	opened      time.Time
	timeout     time.Duration // the timeout of each call, set by SetTimeout; zero means none

	cluster atomic.Uint64 // the only cluster whose drivers the client accepts; zero until Bind sets it
	bound   chan struct{} // closed once the client knows its cluster ID
	policy  accessFence

	mu sync.Mutex
	// learned has the addresses of the drivers that discovery has found, the most recent first.
	learned []string
	// leader is the endpoint that last answered as leader, "" if none did.
	leader string
	// silent is the endpoint at which a forwarded call most recently timed out. The client tries all other endpoints
	// before it.
	silent string
	// conns holds one connection per address, opened when first needed. That includes addresses to which a driver has
	// redirected the client. maxConns limits the size.
	conns  map[string]connection
	closed bool
	// outages holds the current error of each running call or stream that cannot reach a driver.
	outages map[string]error
	// reached is closed, and replaced, when any call or stream of the client reaches a driver again after an outage.
	// The other calls and streams then retry without waiting for their backoff.
	reached chan struct{}
}

// Open prepares a client. It does not connect: that happens when needed.
func Open(endpoints []string, o Options) (*Client, error) {
	var unique []string
	for _, e := range endpoints {
		if e != "" && !slices.Contains(unique, e) {
			unique = append(unique, e)
		}
	}
	if len(unique) == 0 {
		return nil, errors.New("no endpoint of the placement driver given: name at least one host:port")
	}
	if len(unique) > maxConns {
		return nil, fmt.Errorf("%d endpoints of the placement driver given: at most %d make sense", len(unique), maxConns)
	}
	o = o.withDefaults()
	c := &Client{
		options:     o,
		endpoints:   unique,
		connectWait: o.CallTimeout,
		opened:      time.Now(),
		bound:       make(chan struct{}),
		conns:       make(map[string]connection),
		outages:     make(map[string]error),
		reached:     make(chan struct{}),
	}
	c.Bind(o.Cluster)
	return c, nil
}

// Close ends all connections and with them every running call.
func (c *Client) Close() error {
	c.mu.Lock()
	conns := c.conns
	c.conns, c.closed = nil, true
	c.mu.Unlock()

	var errs []error
	for _, conn := range conns {
		errs = append(errs, conn.Close())
	}
	return errors.Join(errs...)
}

// conn returns the connection to an endpoint and makes it if there is none.
func (c *Client) conn(addr string) (connection, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, errClosed
	}
	if conn, ok := c.conns[addr]; ok {
		return conn, nil
	}
	if len(c.conns) >= maxConns {
		return nil, fmt.Errorf("not connecting to %s: %d placement drivers are known already", addr, maxConns)
	}
	conn, err := c.newConnection(addr)
	if err != nil {
		return nil, fmt.Errorf("placement driver %s: %w", addr, err)
	}
	c.conns[addr] = conn
	return conn, nil
}

// awaitConn waits up to c.connectWait for a connection attempt to succeed or fail. An attempt that takes longer
// continues in the background while the next endpoint is tried.
func (c *Client) awaitConn(ctx context.Context, conn connection) error {
	ctx, cancel := context.WithTimeout(ctx, c.connectWait)
	defer cancel()
	for state := conn.GetState(); state == connectivity.Idle || state == connectivity.Connecting; state = conn.GetState() {
		conn.Connect()
		if !conn.WaitForStateChange(ctx, state) {
			return errors.New("still connecting")
		}
	}
	return nil
}

// dialOptions returns gRPC options that make reconnecting quick. A placement driver that restarts must be found
// within a second or two, and a driver that hangs must be noticed.
func (c *Client) dialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithTransportCredentials(c.options.Credentials),
		c.options.Dial.Option(),
		dial.Authorization(c.options.User, c.options.Secret, ""),
		dial.Reconnect(firstPause, c.options.MaxBackoff),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time:    10 * time.Second, // the shortest interval that gRPC allows
			Timeout: 3 * time.Second,
		}),
		grpc.WithDefaultCallOptions(
			grpc.MaxCallRecvMsgSize(maxMessageBytes),
			grpc.MaxCallSendMsgSize(maxMessageBytes),
		),
	}
}

var errClosed = errors.New("the client of the placement driver is closed")
