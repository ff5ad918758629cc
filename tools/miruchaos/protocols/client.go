package protocols

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/miruvor/miruvor/tools/internal/history"
)

// Client calls a router over one protocol. It is safe for concurrent use.
type Client interface {
	history.Client
	// Can reports whether the protocol can express a call.
	Can(c history.Call) bool
	Close() error
}

// Addrs holds a router's address for each protocol.
type Addrs struct{ GRPC, Redis, HTTP, Etcd string }

// All names the protocols that share their keys. etcd's API is not among them: see [Etcd].
func All() []string { return []string{grpcName, redisName, httpName} }

// Open returns a client of the named protocol. For gRPC it waits for the router.
func Open(ctx context.Context, name string, at Addrs) (Client, error) {
	switch name {
	case grpcName:
		return openGRPC(ctx, at.GRPC)
	case redisName:
		return openRedis(at.Redis), nil
	case httpName:
		return openHTTP(at.HTTP), nil
	}
	return nil, fmt.Errorf("protocol %q: there are %s", name, strings.Join(All(), ", "))
}

// refused wraps the error of a call that certainly had no effect.
type refused struct{ cause error }

func (r refused) Error() string        { return r.cause.Error() }
func (r refused) Unwrap() error        { return r.cause }
func (r refused) Is(target error) bool { return target == history.ErrRefused }

func number(n int64) []byte { return strconv.AppendInt(nil, n, 10) }

// The function "shown" builds the linearizability checker's Output for a key that exists. It parses the key's value
// as a decimal number.
func shown(value []byte, version uint64) (history.Output, error) {
	n, err := strconv.ParseInt(string(value), 10, 64)
	return history.Output{Held: true, Value: n, Version: version}, err
}
