// Package dial holds what all outgoing connections share: how long connecting may
// take, and hints for the errors of mismatched TLS settings.
package dial

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

// Timeout bounds one attempt to connect, including the TLS handshake. It is long enough for a slow link, or for a
// server to which all clients reconnect at once.
//
// A caller that has another server to try should not wait this long. It should switch early, and let the slow attempt
// continue in the background.
const Timeout = 10 * time.Second

// Func opens a connection. It lets a simulated network take the place of TCP. A nil Func means real TCP.
type Func func(ctx context.Context, addr string) (net.Conn, error)

// Option makes gRPC connect with f.
func (f Func) Option() grpc.DialOption {
	if f == nil {
		return grpc.EmptyDialOption{}
	}
	return grpc.WithContextDialer(f)
}

type funcKey struct{}

// NewContext passes f to the public Go client, whose options have no place for a simulated network.
func NewContext(ctx context.Context, f Func) context.Context {
	return context.WithValue(ctx, funcKey{}, f)
}

// FromContext returns the function of [NewContext], or nil.
func FromContext(ctx context.Context) Func {
	f, _ := ctx.Value(funcKey{}).(Func)
	return f
}

// GRPC is like grpc.NewClient, but does not look up a gRPC service config in DNS. That lookup would need a name
// server even for a host that is listed in /etc/hosts. A service config could also make gRPC retry writes.
func GRPC(target string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	return grpc.NewClient(target, append([]grpc.DialOption{grpc.WithDisableServiceConfig()}, options...)...)
}

// Reconnect returns an option that sets how gRPC retries connecting. Each attempt is limited to Timeout. The
// arguments are the initial pause and the longest pause between attempts.
func Reconnect(first, most time.Duration) grpc.DialOption {
	return grpc.WithConnectParams(grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: first, Multiplier: 1.6, Jitter: 0.2, MaxDelay: most},
		MinConnectTimeout: Timeout,
	})
}
