package resp

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/keycount"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
)

// Config configures a Server.
//
// The daemon derives MaxClients and MaxHeldBytes from --memory (internal/process/memory/router.go), so
// their defaults here apply only to other callers.
type Config struct {
	// Store executes requests. Required.
	Store Store
	// TLS, if set, encrypts the connections that Serve accepts.
	TLS *tls.Config
	// Guard identifies clients and checks their rights. If it is nil, there are no users.
	Guard *guard.Guard
	// EditAccess changes the access policy on behalf of a user. ACL and CONFIG SET need it.
	EditAccess func(ctx context.Context, user, remote string, edit func(*pdpb.AccessPolicy) error) error
	// Mesh carries published messages and scripts to other routers. It must be created with a pubsub.Hub from this
	// package's NewHub. If Mesh is nil, messages and scripts stay on this server.
	Mesh *pubsub.Mesh
	// Feed streams the changes of all keys. Keyspace events and CLIENT TRACKING need this stream. If Feed is nil,
	// CLIENT TRACKING is refused, and subscribers get no keyspace events.
	Feed Feed
	// KeyspaceEvents is the value of notify-keyspace-events for namespaces without a value of their own. By default
	// no events are sent.
	KeyspaceEvents string
	// Recorder and ShardOf are optional:
	//   - Recorder samples scripts and published messages for the load statistics.
	//   - ShardOf returns the shard of a key. It matters when a shard refuses a commit that several scripts share.
	//     With ShardOf, only the scripts that use this shard fail. Without it, all the scripts fail.
	Recorder *load.Recorder
	ShardOf  func(key []byte) ident.ShardID
	// SlowRequest is the time from which a command is passed to the Recorder as slow. Zero or less means never.
	SlowRequest time.Duration
	// Size estimates the number of keys in a namespace, for INFO. If ctx ends before a new count is ready, Size
	// returns the previous count. If the field is nil, INFO shows no keys.
	Size func(ctx context.Context, n guard.Namespace) keycount.Size
	// Removals asks the shards how many keys of a namespace were evicted, and how many have expired. If ctx ends
	// first, it returns the totals known so far. If the field is nil, INFO shows zero for both.
	Removals func(ctx context.Context, n guard.Namespace) (evicted, expired uint64)
	// LastCounts returns what Size and Removals have last found, and asks no store. If it is nil, a plain INFO shows
	// none of that.
	LastCounts func(namespace uint64) Counts
	// MaxClients bounds the connections. Default 10,000, as in Redis. Further ones get an error
	// and are closed.
	MaxClients int
	// MaxHeldBytes bounds the memory of the large commands and replies that all connections together hold. Commands
	// beyond this limit are refused with TRYAGAIN. Default 256 MiB.
	MaxHeldBytes int64
	// Combined is set if a store runs in the same process. It turns on limits that keep Redis clients from
	// overloading that store.
	Combined *Combined
	// Memory lets the server report its memory use to the router, which enforces one overall limit. With the zero
	// value, nothing is reported.
	Memory memory.Accounts
	// WriteTimeout is how long the server may take to send 64 KiB of replies. A client that reads more slowly is
	// disconnected. Default 30 s.
	WriteTimeout time.Duration
	// CommandTimeout is how long the server waits for the next 64 KiB of an incomplete command. While memory is
	// scarce, the server also aborts a large MULTI that has been idle for this long. A connection that is idle
	// between commands stays open. Default 30 s.
	CommandTimeout time.Duration
	// MaxCursors bounds the SCAN cursors that are remembered. Beyond it, cursors of the user who holds the most are
	// evicted. Default 65,536.
	MaxCursors int
	// AllowFlush lets FLUSHDB and FLUSHALL empty database 0 of the root namespace, which also holds the keys of gRPC
	// and HTTP clients. Other databases can be flushed without this option.
	AllowFlush bool
	// OpenKill lets any client close other connections with CLIENT KILL while authentication is off.
	OpenKill bool
	// SplitMulti lets EXEC run a separate transaction for each hash tag, instead of one transaction over all its
	// keys.
	SplitMulti bool
	// MultiKey says whether commands such as MSET, MGET and DEL are atomic or run per key. Default MultiKeyAtomic.
	MultiKey string
	// Pipelines decides whether pipelined commands on different keys take effect in order in the root
	// namespace. Default PipelinesOrdered.
	Pipelines string
	// Namespace is the default namespace of connections. It applies unless the client's user or access token has its
	// own namespace. The empty string means the root namespace.
	Namespace string
	// Claims, if set, records the keys that scripts on any router have claimed after repeated conflicts. Config.Store
	// holds back other writes to those keys.
	Claims *optimistic.Claims
	// RunTime is the time limit for one execution of a job, such as a script. Default 5 s.
	RunTime time.Duration
	// RetryTime bounds the retries of a script after conflicts. Default 5 s.
	RetryTime time.Duration
	// WideAfterKeys is the number of keys above which a job is called wide. To detect conflicts, a wide job checks
	// whole key ranges instead of single keys. Only tests set this field.
	WideAfterKeys int
	// Version appears in INFO and HELLO.
	Version string
	// Log may be nil, which disables logging.
	Log *slog.Logger
}

func (c Config) withDefaults() Config {
	c.MaxClients = cmp.Or(c.MaxClients, defaultMaxClients)
	c.MaxHeldBytes = cmp.Or(c.MaxHeldBytes, defaultMaxHeldBytes)
	c.WriteTimeout = cmp.Or(c.WriteTimeout, defaultWriteTimeout)
	c.CommandTimeout = cmp.Or(c.CommandTimeout, defaultCommandTimeout)
	c.RunTime = cmp.Or(c.RunTime, defaultRunTime)
	c.RetryTime = cmp.Or(c.RetryTime, defaultRetryTime)
	c.MultiKey = cmp.Or(c.MultiKey, MultiKeyAtomic)
	c.Pipelines = cmp.Or(c.Pipelines, PipelinesOrdered)
	c.MaxCursors = cmp.Or(c.MaxCursors, defaultMaxCursors)
	if c.Guard == nil {
		c.Guard = guard.Open()
	}
	if c.Mesh == nil {
		c.Mesh = pubsub.NewMesh(NewHub(c.MaxHeldBytes), pubsub.Config{})
	}
	if c.Feed == nil {
		c.Feed = noFeed
	}
	if c.Recorder == nil {
		c.Recorder = load.NewRecorder(time.Now())
	}
	if c.ShardOf == nil {
		c.ShardOf = func([]byte) ident.ShardID { return 0 }
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	return c
}

func (c Config) validate() error {
	if c.Store == nil {
		return errors.New("resp: no store to serve")
	}
	return c.CheckLimits()
}

// CheckLimits validates the fields that come from command-line flags. It applies no defaults, so a limit of zero is
// an error.
func (c Config) CheckLimits() error {
	switch _, knownClasses := parseEventClasses(c.KeyspaceEvents); {
	case !knownClasses:
		return fmt.Errorf("--redis-notify-keyspace-events is %q: give letters of A%s, such as KEA", c.KeyspaceEvents, classLetters)
	case c.MultiKey != MultiKeyAtomic && c.MultiKey != MultiKeyPerKey:
		return fmt.Errorf("--redis-multi-key is %q: give %s or %s", c.MultiKey, MultiKeyAtomic, MultiKeyPerKey)
	case c.Pipelines != PipelinesConcurrent && c.Pipelines != PipelinesOrdered:
		return fmt.Errorf("--redis-pipelines is %q: give %s or %s", c.Pipelines, PipelinesConcurrent, PipelinesOrdered)
	case c.MaxClients < 1:
		return fmt.Errorf("--redis-max-clients is %d: give a positive number", c.MaxClients)
	case c.MaxHeldBytes < wire.MaxCommandBytes:
		return fmt.Errorf("--redis-max-held-bytes is %d: give at least %d, the size of one command", c.MaxHeldBytes, wire.MaxCommandBytes)
	case c.MaxCursors < 1:
		return fmt.Errorf("--redis-max-cursors is %d: give a positive number", c.MaxCursors)
	}
	return nil
}
