package client

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/net/hedge"
)

type connection interface {
	grpc.ClientConnInterface
	Connect()
	GetState() connectivity.State
	WaitForStateChange(ctx context.Context, from connectivity.State) bool
	Close() error
}

// newConnection prepares a connection to a driver. For a command-line tool, it makes overlapping connection attempts
// (package hedge), because the address may be a load balancer that picks a dead machine. Stores and routers reach
// each driver directly, and get a plain connection.
func (c *Client) newConnection(addr string) (connection, error) {
	if c.options.Member == "" {
		return hedge.New("passthrough:///"+addr, c.dialOptions()...)
	}
	return dial.GRPC("passthrough:///"+addr, c.dialOptions()...)
}
