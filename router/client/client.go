package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/net/address"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/session"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Options configures a Client. The zero value selects the defaults.
type Options struct {
	// Timeout bounds a call whose context has no deadline. The default of 10 s outlasts a leader
	// election.
	Timeout time.Duration
	// MaxInflight bounds the calls in flight per router; further calls wait. Default 8,192.
	MaxInflight int
	// NoSession disables write deduplication, which costs a few dozen bytes per write. A write
	// with an unknown outcome then returns ErrUnknown, and the client does not retry it.
	NoSession bool
	// Credentials secure the connections. Nil means none: plain text.
	Credentials credentials.TransportCredentials
	// User and Password, or else Token, authenticate the client. If none is set, the client's certificate is used.
	// These secrets travel in plain text unless the field Credentials encrypts the connections.
	User, Password, Token string
	// TokenSource, such as a [TokenFile], replaces the field Token for a token that expires or is rotated. The client
	// reopens its streams for each new token. If NoSession is set, the writes in flight at that moment return
	// ErrUnknown.
	TokenSource TokenSource
	// Namespace and Database select the keys that a Redis client of that namespace and database sees. Calls and
	// results then have keys without the namespace's prefix, and no range reaches beyond the selected keys. An empty
	// Namespace means the namespace of the user or token, or else the root namespace.
	//
	// If both fields are zero, the client uses full keys, which include the prefix, and an open range covers all
	// namespaces.
	Namespace string
	Database  int
	// PlainKeys makes the client select database 0 even if the fields Namespace and Database are both zero, which
	// otherwise means full keys.
	PlainKeys bool
	// Log receives the cause of each outage once, and one warning for each kind of call that is
	// probably a mistake, such as TTL(0). Nil disables logging.
	Log *slog.Logger
}

func (o Options) withDefaults() Options {
	o.Timeout = cmp.Or(o.Timeout, 10*time.Second)
	o.MaxInflight = cmp.Or(o.MaxInflight, 8192)
	if o.Credentials == nil {
		o.Credentials = insecure.NewCredentials()
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	return o
}

func (o Options) validate() error {
	if o.Timeout < 0 || o.MaxInflight < 0 {
		return errors.New("client: Timeout and MaxInflight must be positive")
	}
	if o.Token != "" && o.Password != "" {
		return errors.New("client: give a Password or a Token, not both")
	}
	if o.TokenSource != nil && (o.Token != "" || o.Password != "") {
		return errors.New("client: give a TokenSource without a Password or a Token")
	}
	return nil
}

func (o Options) authorization() string { return dial.Header(o.User, o.Password, o.Token) }

// Client is a connection to a cluster. It is safe for concurrent use; one per
// process is enough.
//
// It keeps one stream to each router, and concurrent calls share its messages. A call goes to the
// next reachable router in turn, and is retried on another if the failure is temporary. All writes
// belong to one session, by which shards recognize a retry whichever router it comes through.
type Client struct {
	options Options
	routers []*endpoint
	tokens  *tokens
	window  *budget.Window   // limits the bytes of large writes in flight
	session *session.Session // nil if Options.NoSession is set
	next    atomic.Uint64    // spreads calls over the routers
	warned  sync.Map         // the warnings that were logged
	hotKeys hotKeys          // queues the calls of Transact that conflict
	closed  atomic.Bool
	// selection is the namespace and database that the options have selected. It is nil if the client uses full keys.
	selection *selection
	// metCollection is set once a scan has found a collection. Only then do scans ask for the keys' types by default.
	// A router that is too old for collections refuses that option, but a cluster that has a collection has no such
	// router.
	metCollection atomic.Bool
}

// maxRouters bounds the connections of one client.
const maxRouters = 32

// Open connects to a comma-separated list of routers, and returns once a router responds. If ctx has no deadline,
// Open gives up after Options.Timeout. It fails at once if every address has different TLS settings than the client,
// or is not a router. A wrong password or token gives UNAUTHENTICATED, and a namespace that does not exist gives
// PERMISSION_DENIED.
func Open(ctx context.Context, routers string, o Options) (*Client, error) {
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	addrs, err := split(routers)
	if err != nil {
		return nil, err
	}
	addrs, err = address.Usable(address.Router, "client: router", addrs, func(err error) { o.Log.Warn("ignoring an address", "cause", err) })
	if err != nil {
		return nil, err
	}
	selection, err := newSelection(o)
	if err != nil {
		return nil, err
	}
	tokens, err := openTokens(ctx, o)
	if err != nil {
		return nil, err
	}
	c := &Client{options: o, tokens: tokens, selection: selection, window: budget.NewWindow(writeWindowBytes)}
	if !o.NoSession {
		c.session = session.New(rand.Uint64())
	}
	for _, addr := range addrs {
		e, err := newEndpoint(addr, o, tokens, selection)
		if err != nil {
			c.Close()
			return nil, fmt.Errorf("client: router %s: %w", addr, err)
		}
		c.routers = append(c.routers, e)
	}
	if err := c.connect(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func split(routers string) ([]string, error) {
	var addrs []string
	for addr := range strings.SplitSeq(routers, ",") {
		addr = strings.TrimSpace(addr)
		if addr != "" && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	if len(addrs) == 0 || len(addrs) > maxRouters {
		return nil, fmt.Errorf("client: %q names %d routers: name 1 to %d as host:port, with commas between", routers, len(addrs), maxRouters)
	}
	return addrs, nil
}

// connect waits until a router answers, and checks the client's credentials, if any. Failures that concern neither
// are left to the first call, which retries.
func (c *Client) connect(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.options.Timeout)
	defer cancel()
	e, err := c.reach(ctx)
	if err == nil && c.selection != nil {
		return c.confirmSelection(ctx)
	}
	if err != nil || c.options.authorization() == "" && c.options.TokenSource == nil {
		return err
	}
	deadline, _ := ctx.Deadline()
	for attempt := 0; ; attempt++ {
		err := probe(ctx, kvpb.NewKVClient(e.conn))
		d := kvpb.DetailOf(err)
		if d.GetReason() == kvpb.Reason_REASON_UNAUTHENTICATED {
			return fromDetail(d)
		}
		pause := max(pauseAfter(attempt), time.Duration(d.GetRetryAfterMs())*time.Millisecond)
		if !leavesUnchecked(err) || !sleep(ctx, pause, deadline) {
			return nil
		}
		if next, err := c.reach(ctx); err == nil {
			e = next
		}
	}
}

// leavesUnchecked reports whether an error leaves it open if the credentials are valid. That is the case if the
// router has too many passwords to hash, is stopping, or has not answered.
func leavesUnchecked(err error) bool {
	d := kvpb.DetailOf(err)
	if d == nil {
		answers := []codes.Code{codes.OK, codes.Unimplemented, codes.Unauthenticated, codes.PermissionDenied}
		return !slices.Contains(answers, status.Code(err))
	}
	return d.Reason == kvpb.Reason_REASON_BUSY || d.Reason == kvpb.Reason_REASON_SHUTTING_DOWN
}

// reach returns the first router that answers.
func (c *Client) reach(ctx context.Context) (*endpoint, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan error, len(c.routers))
	var reached atomic.Pointer[endpoint]
	for _, e := range c.routers {
		go func() {
			err := e.ping(ctx)
			if err == nil {
				reached.CompareAndSwap(nil, e)
			}
			answers <- err
		}()
	}
	var errs []error
	for range c.routers {
		err := <-answers
		if err == nil {
			cancel()
			for range len(c.routers) - len(errs) - 1 {
				errs = append(errs, <-answers) // wait for the canceled pings
			}
			return reached.Load(), nil
		}
		errs = append(errs, err)
	}
	return nil, fmt.Errorf("client: no router answers: %w", errors.Join(errs...))
}

// Close closes all connections. Calls in flight fail.
func (c *Client) Close() error {
	c.closed.Store(true)
	for _, e := range c.routers {
		e.close()
	}
	return nil
}

// pick chooses a reachable router round robin, or any router if none is reachable. The argument, which may be nil, is
// the router on which the call has just failed. That router is the last choice among the reachable routers.
func (c *Client) pick(failed *endpoint) *endpoint {
	turn := int(c.next.Add(1) % uint64(len(c.routers)))
	choice := c.routers[turn]
	for i := range c.routers {
		e := c.routers[(turn+i)%len(c.routers)]
		if e.stream.Err() != nil {
			continue
		}
		choice = e
		if e != failed {
			break
		}
	}
	return choice
}
