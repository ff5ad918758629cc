package transport

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/proto/metapb"
)

// MaxFrameBytes is the largest frame that a stream accepts. A larger message is dropped.
const MaxFrameBytes = callstream.MaxMessageBytes

// Life identifies one run of a store's process (R1). Boots count up; the nonce distinguishes
// two processes that claim the same boot.
type Life struct {
	Boot  ident.Boot
	Nonce uint64
}

// String formats the value for messages, such as "boot 4 (nonce 00000000deadbeef)".
func (l Life) String() string { return fmt.Sprintf("boot %d (nonce %016x)", l.Boot, l.Nonce) }

// Config holds the store's identity and the transport's limits. Cluster, Store, Life and Host
// are required.
type Config struct {
	Cluster ident.ClusterID
	Store   ident.StoreID
	Life    Life
	Host    Host
	// Addr is the address that this store advertises.
	Addr string

	// Known holds the peers' boots that Host.Remember persisted in earlier runs.
	Known map[ident.StoreID]*metapb.BootMark
	// Ancestors are the earlier boots of this store's data directory.
	Ancestors []*metapb.BootMark
	// Synced returns the last sequence number that this store has synced. It may be nil.
	Synced func() uint64

	// Newest is the highest feature level that this store reports. The default is level.Newest.
	Newest level.Level
	// ClusterLevel returns the feature level that other stores must support (L10). If the function is nil, all stores
	// are accepted.
	ClusterLevel func() level.Level

	// QueueMessages and QueueBytes bound the queue of messages for one store. The defaults are 8192 and 32 MiB.
	// Messages that do not fit are dropped.
	QueueMessages int
	QueueBytes    int
	// FrameBytes is the target size of a frame: 4 MiB. A larger message is sent alone.
	FrameBytes int

	// ReconnectMin and ReconnectMax bound the reconnect backoff: 10 ms, doubling up to 2 s, with 50 % jitter.
	// Messages for a disconnected store are dropped. ReconnectMin adds to the time of a failover, because a dead
	// store is detected by a refused reconnect.
	ReconnectMin, ReconnectMax time.Duration
	// HandshakeTimeout bounds dialing and the handshake, on both sides: 10 s.
	HandshakeTimeout time.Duration

	// Credentials protect the streams that this store opens; nil is plain TCP.
	Credentials credentials.TransportCredentials
	// Dial, if set, opens connections in place of the TCP dialer.
	Dial dial.Func
	// Log may be nil.
	Log *slog.Logger
	// Metrics may be nil.
	Metrics prometheus.Registerer
}

func (c Config) withDefaults() Config {
	positive(&c.QueueMessages, 8192)
	positive(&c.QueueBytes, 2*MaxFrameBytes)
	positive(&c.FrameBytes, 4<<20)
	positive(&c.ReconnectMin, 10*time.Millisecond)
	positive(&c.ReconnectMax, 2*time.Second)
	positive(&c.HandshakeTimeout, dial.Timeout)
	positive(&c.Newest, level.Newest)
	if c.ClusterLevel == nil {
		c.ClusterLevel = func() level.Level { return level.First }
	}
	if c.Synced == nil {
		c.Synced = func() uint64 { return 0 }
	}
	if c.Credentials == nil {
		c.Credentials = insecure.NewCredentials()
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	return c
}

func positive[N int | time.Duration | level.Level](field *N, otherwise N) {
	if *field == 0 {
		*field = otherwise
	}
}

func (c Config) validate() error {
	switch {
	case c.Cluster == 0:
		return errors.New("transport: no cluster id")
	case c.Store == 0 || c.Store > ident.MaxStore:
		return fmt.Errorf("transport: store id %d is not in 1..%d", c.Store, ident.MaxStore)
	case c.Life.Boot == 0 || c.Life.Boot > ident.MaxBoot:
		return fmt.Errorf("transport: boot %d is not in 1..%d", c.Life.Boot, ident.MaxBoot)
	case c.Host == nil:
		return errors.New("transport: no host to deliver to")
	case c.QueueMessages < 1:
		return fmt.Errorf("transport: a queue of %d messages", c.QueueMessages)
	case c.QueueBytes < MaxFrameBytes:
		return fmt.Errorf("transport: a queue of %d bytes has no room for a message of %d", c.QueueBytes, MaxFrameBytes)
	case c.FrameBytes < 1 || c.FrameBytes > MaxFrameBytes:
		return fmt.Errorf("transport: frames of %d bytes are not in 1..%d", c.FrameBytes, MaxFrameBytes)
	case c.ReconnectMin < 0 || c.ReconnectMax < c.ReconnectMin:
		return fmt.Errorf("transport: reconnecting after %v up to %v", c.ReconnectMin, c.ReconnectMax)
	case c.HandshakeTimeout < 0:
		return fmt.Errorf("transport: a handshake timeout of %v", c.HandshakeTimeout)
	}
	return nil
}

// For receiver.go.
const (
	// maxNoted bounds the refusals remembered to suppress repeated log lines.
	maxNoted = 1024
)

// For snapshot.go.
const (
	// snapshotIdleTimeout is how long a receiver waits for the next chunk, or for the
	// state to be installed.
	snapshotIdleTimeout = 30 * time.Second
)
