package hop

import (
	"context"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"storj.io/drpc/drpcconn"
	"storj.io/drpc/drpcmetadata"
	"storj.io/drpc/drpcmigrate"

	"github.com/miruvor/miruvor/internal/ident"
)

// Caller opens streams to one address. The clients that are generated from the
// .proto files call through it.
type Caller struct {
	Address     string // host:port
	Credentials credentials.TransportCredentials
	// Cluster, if not zero, makes a server of another cluster refuse the stream
	// before any message is sent.
	Cluster ident.ClusterID
}

// clusterKey is the metadata key of Caller.Cluster.
const clusterKey = "cluster"

var _ grpc.ClientConnInterface = Caller{}

// connectTimeout bounds waiting for an address to answer at all, and
// secureTimeout for that and for agreeing on keys.
const (
	connectTimeout = time.Second
	secureTimeout  = 3 * time.Second
)

// NewStream connects, begins a stream and returns once the other side serves it.
// Connection and stream end with ctx, and when an error has been received.
func (c Caller) NewStream(ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	connection, err := c.connect(ctx)
	if err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	d := drpcconn.NewWithOptions(connection, drpcconn.Options{Manager: options()})
	go connection.listen(d.Closed())
	if c.Cluster != 0 {
		ctx = drpcmetadata.Add(ctx, clusterKey, c.Cluster.String())
	}
	s, err := d.NewStream(ctx, method, encoding{})
	if err == nil {
		err = s.MsgRecv(nil, sign{})
	}
	if err != nil {
		_ = d.Close() // what matters is why it came to that
		return nil, status.Error(codes.Unavailable, plain(err))
	}
	return &called{stream: stream{s}, ctx: ctx, close: func() { _ = d.Close() }}, nil
}

// Invoke is for single calls, which nothing of ours makes this way.
func (c Caller) Invoke(context.Context, string, any, any, ...grpc.CallOption) error {
	return status.Error(codes.Unimplemented, "only streams go this way")
}

func (c Caller) connect(ctx context.Context) (*heard, error) {
	ctx, cancel := context.WithTimeout(ctx, secureTimeout)
	defer cancel()
	dialer := net.Dialer{Timeout: connectTimeout}
	raw, err := dialer.DialContext(ctx, "tcp", c.Address)
	if err != nil {
		return nil, err
	}
	secured, _, err := c.Credentials.ClientHandshake(ctx, c.Address, raw)
	if err != nil {
		_ = raw.Close()
		return nil, fmt.Errorf("agree on keys with %s: %w", c.Address, err)
	}
	return &heard{Conn: drpcmigrate.NewHeaderConn(secured, drpcmigrate.DRPCHeader)}, nil
}
