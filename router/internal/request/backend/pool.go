package backend

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Config tunes a Pool. The zero value selects the defaults.
type Config struct {
	// Streams is the number of streams per store, from 1 to 4. The default is 1, which batches the most calls into
	// each message. More streams help when one core cannot saturate the network.
	Streams int
	// MaxInflight bounds the unanswered calls per stream. Default 8,192.
	MaxInflight int
	// MaxQueueDelay limits how long calls wait in a stream's send queue. While the wait exceeds this limit, the
	// stream refuses new calls. The default, 0, sets no limit.
	MaxQueueDelay time.Duration
	// Credentials secure the connections. Nil means none: plain text.
	Credentials credentials.TransportCredentials
	// Dial, if not nil, opens connections in place of the TCP dialer.
	Dial dial.Func
	// Cluster returns the ID of the router's cluster. It is called when the pool first connects to a store. Stores of
	// other clusters refuse the connection. Nil means no check.
	Cluster func() ident.ClusterID
	// Local, if not nil, is the store in this process. The pool reaches it without a socket.
	Local LocalStore
	// Sent, if not nil, is called with the number of calls in each message.
	Sent func(calls int)
	// Notices, if not nil, is called for each stream. The result receives the store's unsolicited messages, such as
	// lists of abandoned transactions. It must not block.
	Notices func() func(*kvpb.Response)
	// Log receives the cause of each outage once. Nil disables logging.
	Log *slog.Logger
}

func (c Config) withDefaults() Config {
	c.Streams = cmp.Or(c.Streams, 1)
	c.MaxInflight = cmp.Or(c.MaxInflight, 8192)
	if c.Credentials == nil {
		c.Credentials = insecure.NewCredentials()
	}
	if c.Cluster == nil {
		c.Cluster = func() ident.ClusterID { return 0 }
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	return c
}

func (c Config) validate() error {
	if c.Streams < 1 || c.Streams > 4 {
		return fmt.Errorf("%d streams per store: give 1 to 4", c.Streams)
	}
	if c.MaxInflight < 1 {
		return fmt.Errorf("at most %d calls in flight per stream: give a positive number", c.MaxInflight)
	}
	return nil
}

// maxBatchBytes is the size of a full Raft entry. A call of another tenant waits for the message that is being written.
const maxBatchBytes = 1 << 20

// streamConfig returns the configuration of one stream. Streams must not share it, because each has its own Notice.
func (c Config) streamConfig() callstream.Config {
	config := callstream.Config{MaxInflight: c.MaxInflight, MaxQueueDelay: c.MaxQueueDelay, MaxBatchBytes: maxBatchBytes, Sent: c.Sent}
	if c.Notices != nil {
		config.Notice = c.Notices()
	}
	return config
}

// Pool sends calls to stores. It is safe for concurrent use.
type Pool struct {
	config Config
	// stores points to an immutable map, which writers replace as a whole.
	stores atomic.Pointer[map[ident.StoreID]*store]

	mu     sync.Mutex // held while the map of stores is replaced
	closed bool
	// addrs holds the stores' addresses from the last call of Keep. They override the address that is passed to Send,
	// which may come from an outdated route table.
	addrs map[ident.StoreID]string
	// leaving tracks the goroutines that close the old connections of stores whose address has changed.
	leaving sync.WaitGroup
}

// NewPool returns a pool without connections.
func NewPool(c Config) (*Pool, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	p := &Pool{config: c}
	p.stores.Store(&map[ident.StoreID]*store{})
	return p, nil
}

// Send queues a call without blocking. After an error the call had no effect; otherwise its
// owner is notified of the result.
func (p *Pool) Send(id ident.StoreID, addr string, c *callstream.Call) error {
	s := (*p.stores.Load())[id]
	if s == nil || s.addr != addr {
		var err error
		if s, err = p.connect(id, addr); err != nil {
			return err
		}
	}
	return s.send(c)
}

// Flush immediately sends all calls that are waiting to be batched (see Call.Delay). It covers all stores, and never
// blocks.
func (p *Pool) Flush() {
	for _, s := range *p.stores.Load() {
		s.flush()
	}
}

// Err returns why a store is unavailable; nil if it is available or unknown.
func (p *Pool) Err(id ident.StoreID) error {
	s := (*p.stores.Load())[id]
	if s == nil {
		return nil
	}
	return s.err()
}

// Keep updates the pool so that it has connections to exactly the given stores and addresses. It closes all other
// connections, and their calls in flight fail. It connects to new stores at once, so that a broken link is noticed
// before a call needs it.
func (p *Pool) Keep(addrs map[ident.StoreID]string) {
	p.mu.Lock()
	p.addrs = addrs
	current := *p.stores.Load()
	next := maps.Clone(current)
	maps.DeleteFunc(next, func(id ident.StoreID, s *store) bool { return addrs[id] != s.addr })
	p.stores.Store(&next)
	p.mu.Unlock()

	for id, s := range current {
		if next[id] != s {
			s.close()
		}
	}
	for id, addr := range addrs {
		if next[id] == nil {
			_, _ = p.connect(id, addr) // if this fails, Send tries again later and reports the error
		}
	}
}

// Close ends all pending calls and closes all connections.
func (p *Pool) Close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.Keep(nil)
	p.leaving.Wait()
}

// connect makes (or replaces) the connections to a store.
func (p *Pool) connect(id ident.StoreID, addr string) (*store, error) {
	if addr == "" {
		return nil, fmt.Errorf("the address of store %d is not known", id)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, callstream.ErrClosed
	}
	if newest, ok := p.addrs[id]; ok {
		addr = newest
	}
	current := *p.stores.Load()
	old := current[id]
	if old != nil && old.addr == addr {
		return old, nil
	}
	s, err := p.newStore(id, addr)
	if err != nil {
		return nil, fmt.Errorf("store %d: %w", id, err)
	}
	next := maps.Clone(current)
	next[id] = s
	p.stores.Store(&next)
	if old != nil {
		// Close the old connections on another goroutine, to avoid a deadlock. Closing runs the callbacks of pending
		// calls, and a callback that calls Send may need p.mu.
		p.leaving.Go(old.close)
	}
	return s, nil
}
