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

// MaxMessageBytes is the maximum size of any RPC message in the system.
const MaxMessageBytes = 16 << 20

// maxCallBytes is the size limit of one call. It leaves room in a message for the call's framing and ID.
const maxCallBytes = MaxMessageBytes - 64

// Wire is the RPC stream that carries the calls. The RPC is either Shards.Serve or KV.Stream.
type Wire interface {
	Send(*kvpb.Requests) error
	Recv() (*kvpb.Responses, error)
}

// Conn has the methods with which a Stream watches the state of its gRPC connection.
type Conn interface {
	GetState() connectivity.State
	WaitForStateChange(ctx context.Context, from connectivity.State) bool
}

// Config says how a Stream connects to its server, and how many calls may be in flight.
type Config struct {
	// Open opens a new Wire, which lives until ctx ends.
	Open func(ctx context.Context) (Wire, error)
	// Alive checks the server's health when calls get no response. Leave it nil if the underlying RPC stream detects
	// failures itself.
	Alive func(ctx context.Context) error
	// Conn, if not nil, is the gRPC connection that Open uses. The Stream watches it during an outage. As soon as the
	// connection is back, the Stream calls Open without waiting for the rest of its backoff.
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
	// MaxBackoff bounds the pause between attempts to open the RPC stream. Default 500 ms.
	MaxBackoff time.Duration
	// Sent, if not nil, is invoked after each message is sent, with the number of calls in that message.
	Sent func(calls int)
	// Notice, if not nil, receives the server's unsolicited messages. It must not block. It does not receive the
	// server's shutdown notice (GoAway), which the Stream handles itself.
	Notice func(*kvpb.Response)
	// Down, if not nil, is invoked each time that the Stream has lost its connection or failed to make one. It must not block.
	Down func()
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

// MaxRedial bounds the pause between attempts to reconnect. It is short because a restarted server may soon lead
// shards again, and the caller needs the connection to reach those leaders.
const MaxRedial = 200 * time.Millisecond

// Flow-control windows of a stream and a connection. They are static, because gRPC's dynamic
// sizing sends a ping after nearly every message.
const (
	StreamWindow     = 1 << 20
	connectionWindow = 4 << 20
)

// DialOptions returns the gRPC options for clients of a router. They select the fast codec of package vtcodec, quick
// reconnects, and a keepalive ping every 10 s. The server must use ServerOptions, which permits such frequent pings.
func DialOptions(creds credentials.TransportCredentials) []grpc.DialOption {
	return []grpc.DialOption{
		vtcodec.DialOption(),
		grpc.WithTransportCredentials(creds),
		dial.Reconnect(20*time.Millisecond, MaxRedial),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time:    10 * time.Second, // the shortest ping interval that gRPC allows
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

// The timing of health checks on a silent server (alive.go).
const (
	// If calls are waiting and the server stays silent for the duration probeAfter, the client checks the server's
	// health.
	probeAfter = time.Second
	// probeTicks is how many times per probeAfter the client looks whether the server has sent anything. With 4, a
	// silent server is noticed at most a quarter of probeAfter late.
	probeTicks = 4
	// aliveTimeout is the timeout of a health check. It is long because, on a slow link, the reply may have to queue
	// behind a large response.
	aliveTimeout = 3 * time.Second
)

// The limits on a server's queued responses (answers.go).
const (
	// maxStreamBytes bounds the total size of one stream's running calls and unsent answers.
	maxStreamBytes = 64 << 20
	// One message carries at most maxAnswers responses, with a total size of at most maxAnswerBytes. A single larger
	// response gets a message of its own. A response of another tenant waits for the message that is being written.
	maxAnswerBytes = 256 << 10
	maxAnswers     = 1024
)

// A sender waits briefly so that several calls can share one network message. This constant limits that wait
// (gather.go).
const (
	// Before a sender sends a batch, it yields with runtime.Gosched, so that other goroutines can add their calls.
	// maxYields bounds the yields per batch.
	//
	// One yield is not enough. A network poll can make 128 goroutines runnable, but Go runs only about 60 of them
	// before it resumes the sender.
	maxYields = 4
)

// The timing of a server's shutdown (serve.go).
const (
	// linger is the minimum time that a server keeps a stream open after announcing its shutdown. Calls that were
	// already on their way thus get a refusal. If the stream closed at once, their outcome would be unknown to the
	// client.
	linger = 100 * time.Millisecond
)

// How often a Stream looks for calls whose deadline has passed (stream.go).
const (
	// minSweepGap is the minimum time between two sweeps. Without this gap, every distinct deadline could trigger a
	// sweep of its own. The price is that a call may time out late by this much.
	minSweepGap = 5 * time.Millisecond
)
