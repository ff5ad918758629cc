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

// KV is one connection to a system under test.
type KV interface {
	Get(ctx context.Context, key []byte) (value []byte, found bool, err error)
	Put(ctx context.Context, key, value []byte) error
	// Scan reads at most the given number of records in key order, and returns how many records were received.
	Scan(ctx context.Context, start []byte, limit int) (records int, err error)
	// Explain classifies an error of this KV for the report.
	Explain(err error) Failure
	Close() error
}

// Failure describes the kind of an error. Reports group errors by their kind.
type Failure struct {
	// Refused is true if the operation certainly had no effect, and false if its outcome is unknown.
	Refused bool
	Reason  string // the error's kind and reason, such as "refused NOT_LEADER"
	// WrongType means that the operation has failed because a key holds a collection.
	WrongType bool
}

// Filler is implemented by a KV that can write many keys at once, which is faster than single puts.
type Filler interface {
	// FillBatch is how many records one Fill takes.
	FillBatch() int
	Fill(ctx context.Context, keys, values [][]byte) error
}

// Options say where a system under test is, and how the client connects to it.
type Options struct {
	Endpoints   []string
	Credentials credentials.TransportCredentials
	// TLS configures TLS for Redis and HTTP. Clients that use gRPC take the field Credentials instead.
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

// Names lists the kinds of clients that Open accepts.
func Names() []string { return slices.Sorted(maps.Keys(openers)) }

// AddressForm returns a function that checks the syntax of an endpoint for the named kind of client.
func AddressForm(name string) address.Form {
	return func(addr string) error {
		switch {
		case name == "etcd":
			return address.Etcd(addr)
		case name == "miruvor":
			return address.Router(addr)
		case name == "miruvor-http" && !strings.Contains(addr, "://"):
			host, _, _ := strings.Cut(addr, "/") // Cut off any URL path, and check only the host and the optional port.
			return address.Router(host)
		case strings.HasSuffix(name, "redis") && strings.HasPrefix(addr, "/"):
			return nil // Accept the address, which is the path of a Unix socket.
		}
		return address.GRPC(addr)
	}
}

// Open connects with the named kind of client, and checks that the server responds.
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
