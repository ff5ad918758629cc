package target

import (
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc/credentials"

	"github.com/miruvor/miruvor/internal/net/address"
	"github.com/miruvor/miruvor/internal/security/access"
)

// KV is one connection to a store.
type KV interface {
	Get(ctx context.Context, key []byte) (value []byte, found bool, err error)
	Put(ctx context.Context, key, value []byte) error
	// Scan reads up to limit records in key order and returns how many came.
	Scan(ctx context.Context, start []byte, limit int) (records int, err error)
	// Explain tells what an error means to the caller.
	Explain(err error) Failure
	Close() error
}

// Failure is an error as reports count it.
type Failure struct {
	// Refused means that the operation had no effect. Otherwise the outcome is unknown.
	Refused bool
	Reason  string // with the kind, such as "refused NOT_LEADER"
	// WrongType means that the operation has met a collection.
	WrongType bool
}

// Filler is a KV that fills a store faster than by one Put after another.
type Filler interface {
	// FillBatch is how many records one Fill takes.
	FillBatch() int
	Fill(ctx context.Context, keys, values [][]byte) error
}

// Options say where a store is and how it is asked.
type Options struct {
	Endpoints   []string
	Credentials credentials.TransportCredentials
	// TLS is for Redis and HTTP what Credentials is for gRPC.
	TLS *tls.Config
	// Login holds the user's credentials. It is not sent to etcd or Oxia.
	Login access.Credentials
	// Callers is how many goroutines will use the connection.
	Callers int
	// WaitReplicas makes each write to Redis wait for that many replicas.
	WaitReplicas int
}

type opener func(context.Context, Options) (KV, error)

var openers = map[string]opener{
	"miruvor":        openStream,
	"miruvor-http":   openHTTP,
	"miruvor-redis":  openRedis,
	"miruvor-unary":  openUnary,
	"etcd":           openEtcd,
	"oxia":           oxiaOpener(oxiaLinger),
	"oxia-unbatched": oxiaOpener(0),
	"redis":          openRedis,
}

// Names lists the targets.
func Names() []string { return slices.Sorted(maps.Keys(openers)) }

// AddressForm returns the form of a target's endpoints.
func AddressForm(name string) address.Form {
	return func(addr string) error {
		switch {
		case name == "etcd":
			return address.Etcd(addr)
		case name == "miruvor":
			return address.Router(addr)
		case name == "miruvor-http" && !strings.Contains(addr, "://"):
			host, _, _ := strings.Cut(addr, "/") // the port is optional, and a path may follow
			return address.Router(host)
		case strings.HasSuffix(name, "redis") && strings.HasPrefix(addr, "/"):
			return nil // a Unix socket
		}
		return address.GRPC(addr)
	}
}

// Open connects to a target and checks that it responds.
func Open(ctx context.Context, name string, o Options) (KV, error) {
	open, ok := openers[name]
	if !ok {
		return nil, fmt.Errorf("target %q: choose %s", name, strings.Join(Names(), ", "))
	}
	if len(o.Endpoints) == 0 {
		return nil, fmt.Errorf("target %s: no endpoint: name host:port with --endpoints", name)
	}
	kv, err := open(ctx, o)
	if err != nil {
		return nil, fmt.Errorf("target %s: %w", name, err)
	}
	return kv, nil
}
