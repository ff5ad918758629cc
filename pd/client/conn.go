package client

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/net/hedge"
)

// connection leads to one endpoint.
type connection interface {
	grpc.ClientConnInterface
	Connect()
	GetState() connectivity.State
	WaitForStateChange(ctx context.Context, from connectivity.State) bool
	Close() error
}

// newConnection prepares a connection. A tool gets a hedged connection (see package hedge), because the tool's only
// address may be that of a load balancer. A store or router reaches each driver directly.
func (c *Client) newConnection(addr string) (connection, error) {
	if c.options.Member == "" {
		return hedge.New("passthrough:///"+addr, c.dialOptions()...)
	}
	return dial.GRPC("passthrough:///"+addr, c.dialOptions()...)
}
