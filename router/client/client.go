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
	// NoSession turns off the deduplication of retried writes, and so saves a few dozen bytes per write. A write with
	// an unknown outcome then returns ErrUnknown, and the client does not retry it.
	NoSession bool
	// Credentials secure the connections, for example with TLS. If it is nil, they are not encrypted.
	Credentials credentials.TransportCredentials
	// User and Password authenticate the client, and Token is an alternative to them. A password or token travels in
	// plain text unless the field Credentials enables TLS. If there is no password or token, the client is identified
	// by its certificate.
	User, Password, Token string
	// TokenSource supplies an authentication token that expires or is rotated, for example from a [TokenFile]. Use it
	// instead of the field Token. For each new token the client reopens its streams, which interrupts the writes in
	// flight. If NoSession is set, those writes cannot be retried, and return ErrUnknown.
	TokenSource TokenSource
	// Namespace and Database select the keys that the client sees, as for a Redis client. The router adds the
	// selection's prefix to each key, and strips it from results. Scans and other ranges stay within the selection.
	// Namespace defaults to that of the user or token, or else to the root namespace.
	//
	// If Namespace, Database and PlainKeys are all unset, the credentials of a namespace select its database 0. Any
	// other client then sees full keys: those of all namespaces, with their prefixes.
	Namespace string
	Database  int
	// PlainKeys selects database 0 if the fields Namespace and Database are both zero. A client of the root then sees
	// its keys as a Redis client does, and none of another database or namespace.
	PlainKeys bool
	// FullKeys makes a client with the credentials of a namespace use keys as they are stored, with the prefix of their
	// namespace and database. It excludes the three fields above.
	FullKeys bool
	// Log receives one message with the cause of each outage. It also gets one warning of a condition on version 0.
	// If it is nil, nothing is logged.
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

// Client is a connection to a cluster. It is safe for concurrent use; one per process is enough.
//
// It keeps one stream to each router, and batches concurrent calls on that stream. Calls go to the reachable routers
// in turn. After a temporary failure, a call is retried on another router. All writes belong to one session, so
// shards recognize a retry even if it comes through a different router.
type Client struct {
	options Options
	routers []*endpoint
	tokens  *tokens
	window  *budget.Window   // limits the bytes of large writes in flight
	session *session.Session // lets shards recognize retried writes; nil if Options.NoSession is set
	next    atomic.Uint64    // spreads calls over the routers
	hotKeys hotKeys          // makes calls of Transact take turns if they conflict on a key
	closed  atomic.Bool
	// selection is the namespace and database chosen in the Options. If none was chosen, it is nil, and the client
	// sees full keys, including their namespace and database prefix.
	selection *selection

	warnedOfVersion0 atomic.Bool
}

const maxRouters = 32

// Open connects to a comma-separated list of routers, and returns once one of them responds. If ctx has no deadline,
// Open gives up after Options.Timeout. It gives up at once if no address can ever work, for example because of
// mismatched TLS settings.
//
// A wrong password or token gives UNAUTHENTICATED. A namespace that does not exist gives PERMISSION_DENIED.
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
		e, err := newEndpoint(ctx, addr, o, tokens, selection)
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

// connect waits until a router answers, and then checks the client's credentials, if any. If the routers stay too
// busy for that check, connect succeeds anyway. Wrong credentials then make the first call fail.
//
// A client that has selected a namespace or database cannot skip the check, because it must learn its key prefix from
// a router.
func (c *Client) connect(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.options.Timeout)
	defer cancel()
	e, err := c.reach(ctx)
	if err == nil && c.selection != nil {
		return c.confirmSelection(ctx)
	}
	if err != nil || (c.options.authorization() == "" && c.options.TokenSource == nil) {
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

// leavesUnchecked reports whether an error means that the client's credentials may not have been checked. That
// happens if the router is too busy to hash the password, has yet to hear of new users, is stopping, or has not answered.
func leavesUnchecked(err error) bool {
	d := kvpb.DetailOf(err)
	if d == nil {
		answers := []codes.Code{codes.OK, codes.Unimplemented, codes.Unauthenticated, codes.PermissionDenied}
		return !slices.Contains(answers, status.Code(err))
	}
	return d.Reason == kvpb.Reason_REASON_BUSY || d.Reason == kvpb.Reason_REASON_NOT_READY || d.Reason == kvpb.Reason_REASON_SHUTTING_DOWN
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
	rotation := int(c.next.Add(1) % uint64(len(c.routers)))
	choice := c.routers[rotation]
	for i := range c.routers {
		e := c.routers[(rotation+i)%len(c.routers)]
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
