package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/address"
	"github.com/miruvor/miruvor/internal/session"
)

// Options tune a Client. The zero value is fit for use.
type Options struct {
	// Timeout bounds a call whose context has no deadline. Default 10 s: long
	// enough to live through an election.
	Timeout time.Duration
	// MaxInflight bounds the unanswered calls per router. Default 8,192; further
	// ones wait until there is room.
	MaxInflight int
	// NoSession sends writes without a session: one whose fate is open is then
	// returned, and never sent again. With a session it takes effect once however
	// often it is sent, at the cost of a few dozen bytes.
	NoSession bool
	// Credentials secure the connections. Nil means none: plain text.
	Credentials credentials.TransportCredentials
	// Log receives the cause of each outage once. Nil means silence.
	Log *slog.Logger
}

func (o Options) withDefaults() Options {
	if o.Timeout == 0 {
		o.Timeout = 10 * time.Second
	}
	if o.MaxInflight == 0 {
		o.MaxInflight = 8192
	}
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
	return nil
}

// Client is a connection to a cluster. It is safe for concurrent use; one per
// process is enough.
type Client struct {
	options Options
	routers []*endpoint
	session *session.Session // nil if the options say so
	turn    atomic.Uint64    // spreads calls over the routers
}

// maxRouters bounds the connections of one client.
const maxRouters = 32

// Open connects to the routers named, with commas between, and returns once one
// of them answers. Without a deadline in ctx it gives up after Options.Timeout.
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
	c := &Client{options: o}
	if !o.NoSession {
		c.session = session.New(rand.Uint64())
	}
	for _, addr := range addrs {
		e, err := newEndpoint(addr, o)
		if err != nil {
			c.Close()
			return nil, fmt.Errorf("client: router %s: %w", addr, err)
		}
		c.routers = append(c.routers, e)
	}
	if err := c.reach(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func split(routers string) ([]string, error) {
	var addrs []string
	for addr := range strings.SplitSeq(routers, ",") {
		if addr = strings.TrimSpace(addr); addr != "" && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	if len(addrs) == 0 || len(addrs) > maxRouters {
		return nil, fmt.Errorf("client: %q names %d routers: name 1 to %d as host:port, with commas between", routers, len(addrs), maxRouters)
	}
	return addrs, nil
}

// reach waits until one router answers.
func (c *Client) reach(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.options.Timeout)
	defer cancel()
	answers := make(chan error, len(c.routers))
	for _, e := range c.routers {
		go func() { answers <- e.ping(ctx) }()
	}
	var errs []error
	for range c.routers {
		err := <-answers
		if err == nil {
			cancel()
			for range len(c.routers) - len(errs) - 1 {
				errs = append(errs, <-answers) // they end with ctx; nobody asks how
			}
			return nil
		}
		errs = append(errs, err)
	}
	return fmt.Errorf("client: no router answers: %w", errors.Join(errs...))
}

// Close ends the connections. Calls under way fail.
func (c *Client) Close() error {
	for _, e := range c.routers {
		e.close()
	}
	return nil
}

// pick chooses a router for the next attempt: the next in turn that can be
// reached, or just the next if none can. One that has failed, if it is not nil, is
// the last choice of those that can.
func (c *Client) pick(failed *endpoint) *endpoint {
	turn := int(c.turn.Add(1) % uint64(len(c.routers)))
	choice := c.routers[turn]
	for i := range c.routers {
		e := c.routers[(turn+i)%len(c.routers)]
		if e.stream.Err() != nil {
			continue
		}
		if choice = e; e != failed {
			break
		}
	}
	return choice
}
