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

// Timeout bounds one attempt to connect, TLS included. It is long enough for a slow link, and for a server to which
// all clients reconnect at once. A call that has another server to try must not wait this long, but should leave the
// attempt running in the background.
const Timeout = 10 * time.Second

// Func connects over a simulated network. Nil means TCP.
type Func func(ctx context.Context, addr string) (net.Conn, error)

// Option makes gRPC connect with f.
func (f Func) Option() grpc.DialOption {
	if f == nil {
		return grpc.EmptyDialOption{}
	}
	return grpc.WithContextDialer(f)
}

// GRPC is grpc.NewClient without the lookup of a service config. That lookup asks DNS for a TXT record, so even a
// name in /etc/hosts would need a name server. The TXT record could also turn on retries of writes.
func GRPC(target string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	return grpc.NewClient(target, append([]grpc.DialOption{grpc.WithDisableServiceConfig()}, options...)...)
}

// Reconnect returns an option that limits each connection attempt to Timeout. The pause between attempts grows from
// the first duration up to the second.
func Reconnect(first, most time.Duration) grpc.DialOption {
	return grpc.WithConnectParams(grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: first, Multiplier: 1.6, Jitter: 0.2, MaxDelay: most},
		MinConnectTimeout: Timeout,
	})
}
