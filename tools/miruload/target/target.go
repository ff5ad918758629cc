package target

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/credentials"

	"github.com/miruvor/miruvor/internal/net/address"
	"github.com/miruvor/miruvor/internal/net/dial"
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
	// Denied means that the credentials are wrong or lack a permission, so a retry cannot help.
	Denied bool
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
	// TLS configures TLS for Redis, HTTP and etcd. Miruvor's clients of gRPC take the field Credentials instead.
	TLS *tls.Config
	// Login holds the user's credentials. It is not sent to etcd or Oxia.
	Login access.Credentials
	// Namespace selects a namespace of Miruvor. Without it, the credentials decide.
	Namespace string
	// Prefix is what all keys of the caller begin with. The client reads nothing outside it, so scans end with it.
	Prefix string
	// Callers is how many goroutines will use the connection.
	Callers int
	// WaitReplicas makes each write to Redis wait for that many replicas.
	WaitReplicas int
}

// probeKey returns the key that a client reads to check its connection and its credentials.
func (o Options) probeKey() []byte { return []byte(o.Prefix + "miruload") }

// prefixEnd returns the first key behind those with a prefix, or nil if the prefix is empty.
func prefixEnd(prefix string) []byte {
	if prefix == "" {
		return nil
	}
	return []byte(clientv3.GetPrefixRangeEnd(prefix))
}

type opener func(context.Context, Options) (KV, error)

// kind describes a kind of client, and the port at which its server listens by default.
type kind struct {
	open     opener
	protocol string
	port     int
}

var kinds = map[string]kind{
	"miruvor":        {openStream, "Miruvor's gRPC", 7400},
	"miruvor-http":   {openHTTP, "Miruvor's HTTP", 7402},
	"miruvor-redis":  {openRedis, "Miruvor's Redis protocol", 7401},
	"miruvor-unary":  {openUnary, "Miruvor's gRPC", 7400},
	"etcd":           {openEtcd, "etcd", 2379},
	"oxia":           {oxiaOpener(oxiaLinger), "Oxia", 6648},
	"oxia-unbatched": {oxiaOpener(0), "Oxia", 6648},
	"redis":          {openRedis, "Redis", 6379},
}

// Names lists the kinds of clients that Open accepts.
func Names() []string { return slices.Sorted(maps.Keys(kinds)) }

// DefaultEndpoint returns the address at which a local server for the named kind of client listens by default.
func DefaultEndpoint(name string) string { return fmt.Sprint("localhost:", kinds[name].port) }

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

// errNamespace marks a refusal of Options.Namespace that miruload has made itself.
var errNamespace = errors.New("--namespace")

// Open connects with the named kind of client, and checks that the server responds and accepts the credentials.
func Open(ctx context.Context, name string, o Options) (KV, error) {
	k, ok := kinds[name]
	switch {
	case !ok:
		return nil, fmt.Errorf("target %q: choose %s", name, strings.Join(Names(), ", "))
	case len(o.Endpoints) == 0:
		return nil, fmt.Errorf("target %s: no endpoint: name host:port with --endpoints", name)
	case o.Namespace != "" && !strings.HasPrefix(name, "miruvor"):
		return nil, fmt.Errorf("target %s: %w is only for Miruvor: leave it out", name, errNamespace)
	}
	kv, err := k.open(ctx, o)
	if err != nil {
		return nil, fmt.Errorf("target %s at %s: %s", name, strings.Join(o.Endpoints, ","), k.explain(err))
	}
	return kv, nil
}

// explain adds a remedy to an error of connecting. It names command-line flags instead of the Go client's options.
func (k kind) explain(err error) string {
	said := dial.Explain(err.Error())
	switch {
	case errors.Is(err, errNamespace):
		return said
	case denied(err):
		return said + "\nCheck --token-file, or --user and --password-file. They must allow reads and writes in --namespace and under --prefix."
	}
	return fmt.Sprintf("%s\nCheck that --endpoints names the port of %s, by default %d, and that --tls-ca is given if and only if the server has TLS.",
		said, k.protocol, k.port)
}
