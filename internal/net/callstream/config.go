package callstream

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/net/vtcodec"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// MaxMessageBytes is the bound of every message in the system.
const MaxMessageBytes = 16 << 20

// maxCallBytes is the size limit of one call. It leaves room in a message for the call's framing and ID.
const maxCallBytes = MaxMessageBytes - 64

// Wire is the RPC stream that carries the calls. The RPC is either Shards.Serve or KV.Stream.
type Wire interface {
	Send(*kvpb.Requests) error
	Recv() (*kvpb.Responses, error)
}

// Conn is the state of a gRPC connection.
type Conn interface {
	GetState() connectivity.State
	WaitForStateChange(ctx context.Context, from connectivity.State) bool
}

// Config says where calls go and how many may be under way.
type Config struct {
	// Open opens a new Wire, the underlying RPC stream, which lives until ctx ends.
	Open func(ctx context.Context) (Wire, error)
	// Alive checks the server's health when calls get no response. Leave it nil if the Wire detects failures itself.
	Alive func(ctx context.Context) error
	// Conn, if not nil, is the connection that Open uses. When the connection recovers from an outage, the Stream
	// calls Open at once.
	Conn Conn
	// ConnectWait bounds how long calls wait for the first connection. After that time the calls are refused, so that
	// they can try another server. Connecting continues in the background. Default 3 s.
	ConnectWait time.Duration
	// MaxInflight bounds the unanswered calls. A call beyond the limit is refused with ErrBusy. Default 8,192.
	MaxInflight int
	// MaxInflightBytes bounds the bytes of unanswered calls. Default 64 MiB.
	MaxInflightBytes int
	// MaxQueueDelay bounds how long calls wait to be sent to a connected server. While the oldest queued call has
	// waited longer than this, new calls are refused with ErrSlow. The default, 0, means no bound.
	MaxQueueDelay time.Duration
	// MaxBatch bounds the calls of one message. Default 1,024.
	MaxBatch int
	// MaxBatchBytes bounds the size of a message. Default 4 MiB. A larger call is sent alone.
	MaxBatchBytes int
	// MaxBackoff bounds the pause between attempts to open a wire. Default 500 ms.
	MaxBackoff time.Duration
	// Sent, if not nil, receives the number of calls in each message.
	Sent func(calls int)
	// Notice, if not nil, receives the responses that answer no call, except the server's shutdown notice (GoAway).
	// The function must not block.
	Notice func(*kvpb.Response)
	// Log receives the cause of each outage once.
	Log *slog.Logger
}

func (c Config) withDefaults() Config {
	c.ConnectWait = cmp.Or(c.ConnectWait, 3*time.Second)
	c.MaxInflight = cmp.Or(c.MaxInflight, 8192)
	c.MaxInflightBytes = cmp.Or(c.MaxInflightBytes, 64<<20)
	c.MaxBatch = cmp.Or(c.MaxBatch, 1024)
	c.MaxBatchBytes = cmp.Or(c.MaxBatchBytes, 4<<20)
	c.MaxBackoff = cmp.Or(c.MaxBackoff, 500*time.Millisecond)
	if c.Sent == nil {
		c.Sent = func(int) {}
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	return c
}

func (c Config) validate() error {
	switch {
	case c.Open == nil:
		return errors.New("callstream: no way to open a wire")
	case c.MaxInflight < 1 || c.MaxInflightBytes < 1 || c.MaxBatch < 1:
		return errors.New("callstream: bounds must be positive")
	case c.MaxBatchBytes < 1 || c.MaxBatchBytes > MaxMessageBytes/2:
		return errors.New("callstream: a batch closes between 1 B and 8 MiB, so that one more call still fits the message")
	}
	return nil
}

// MaxRedial bounds the reconnect backoff. It is short because a restarted server may already lead shards before the
// caller reconnects.
const MaxRedial = 200 * time.Millisecond

// Flow-control windows of a stream and a connection. They are static, because gRPC's dynamic
// sizing sends a ping after nearly every message.
const (
	StreamWindow     = 1 << 20
	connectionWindow = 4 << 20
)

// DialOptions are for clients of a router: the fast codec, quick reconnects and keepalive
// pings. The server must permit pings every 5 s.
func DialOptions(creds credentials.TransportCredentials) []grpc.DialOption {
	return []grpc.DialOption{
		vtcodec.DialOption(),
		grpc.WithTransportCredentials(creds),
		dial.Reconnect(20*time.Millisecond, MaxRedial),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time:    10 * time.Second, // grpc raises anything shorter to this
			Timeout: 3 * time.Second,
		}),
		grpc.WithStaticStreamWindowSize(StreamWindow),
		grpc.WithStaticConnWindowSize(connectionWindow),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(MaxMessageBytes), grpc.MaxCallSendMsgSize(MaxMessageBytes)),
	}
}

// ServerOptions returns the options that a gRPC server needs for clients that use DialOptions.
func ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		vtcodec.ServerOption(),
		grpc.MaxRecvMsgSize(MaxMessageBytes),
		grpc.MaxSendMsgSize(MaxMessageBytes),
		grpc.StaticStreamWindowSize(StreamWindow),
		grpc.StaticConnWindowSize(connectionWindow),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}),
	}
}

// For alive.go.
const (
	// probeAfter is how long a server may send nothing, while calls wait, before its health is checked.
	probeAfter = time.Second
	// probeTicks is the number of timer ticks into which probeAfter is divided. The health check is up to one tick
	// late.
	probeTicks = 4
	// aliveTimeout bounds a health check. The check may have to queue behind a large response on a slow link.
	aliveTimeout = 3 * time.Second
)

// For answers.go.
const (
	// maxStreamBytes bounds the calls under way and the answers waiting to be sent
	// on one stream.
	maxStreamBytes = 64 << 20
	// Limits of one message. A larger response is sent alone.
	maxAnswerBytes = 4 << 20
	maxAnswers     = 1024
)

// For gather.go.
const (
	// maxYields bounds how often Gather yields before a message is sent. Several yields are needed: one network poll
	// wakes up to 128 goroutines, but Go's scheduler runs only about 60 before it resumes a goroutine that has
	// yielded.
	maxYields = 4
)

// For serve.go.
const (
	// linger is how long a stopping server goes on answering with refusals, for calls that were sent before its
	// GoAway arrived.
	linger = 100 * time.Millisecond
)

// For stream.go.
const (
	// minSweepGap is the minimum time between two scans for expired calls. It bounds the work that many different
	// deadlines can cause. A call may therefore fail this much later than its deadline.
	minSweepGap = 5 * time.Millisecond
)
