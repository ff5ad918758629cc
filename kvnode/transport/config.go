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

// Life identifies one run of a store's process (R1). Boot increases with each start. Two copies of a data directory
// can reach the same Boot, so each run also has a random Nonce.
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
	// Addr is the address that this store advertises. A peer that lists the store at another one refuses it (R69).
	Addr string

	// Known holds the newest known boot of each peer. Host.Remember saved these values during earlier runs of this
	// store.
	Known map[ident.StoreID]*metapb.BootMark
	// Ancestors lists the earlier boots that this store's data directory has recorded. Peers compare them with the
	// last boot that they saw, to detect an old copy of the directory.
	Ancestors []*metapb.BootMark
	// Synced returns the engine's sequence number as of the last sync. Peers remember the number, to detect a data
	// directory that has gone back to an older state. The function may be nil.
	Synced func() uint64
	// Uncontested reports whether the placement driver has admitted this boot, and every other store has accepted it or
	// refused it only provisionally (R91). The function may be nil.
	Uncontested func() bool

	// Newest is the highest feature level that this store reports. The default is level.Newest.
	Newest level.Level
	// ClusterLevel returns the feature level that other stores must support (L10). If the function is nil, that is
	// level.Oldest.
	ClusterLevel func() level.Level
	// Exit is called with level.ErrBelowFloor if this store has met a running cluster of an older release (L20). It must
	// not block. The function may be nil.
	Exit func(error)

	// QueueMessages and QueueBytes bound the queue of messages for one store. The defaults are 8192 and 32 MiB.
	// Messages that do not fit are dropped.
	QueueMessages int
	QueueBytes    int
	// FrameBytes is the target size of a frame: 4 MiB. A larger message is sent alone.
	FrameBytes int

	// ReconnectMin and ReconnectMax bound the reconnect backoff. By default it doubles from 10 ms to 2 s, with 50 %
	// jitter. Messages for the store are dropped during the backoff.
	//
	// A larger ReconnectMin slows down failover, because a store learns that a peer has died only when its attempt to
	// reconnect is refused.
	ReconnectMin, ReconnectMax time.Duration
	// HandshakeTimeout bounds dialing and the handshake, on both sides: 10 s.
	HandshakeTimeout time.Duration

	// Credentials protect the streams that this store opens; nil is plain TCP.
	Credentials credentials.TransportCredentials
	// Dial, if set, opens connections in place of the TCP dialer.
	Dial dial.Func
	// Log receives the transport's log messages. It may be nil.
	Log *slog.Logger
	// Metrics is where the transport registers its metrics. It may be nil.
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
		c.ClusterLevel = func() level.Level { return level.Oldest }
	}
	if c.Exit == nil {
		c.Exit = func(error) {}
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

// These limits apply to incoming streams (receiver.go).
const (
	// maxNoted limits how many refused handshakes the transport remembers. It remembers them to avoid logging the
	// same refusal repeatedly.
	maxNoted = 1024
)

// These limits apply to the transfer of snapshots (snapshot.go).
const (
	// snapshotIdleTimeout is how long the receiver of a snapshot waits for the next chunk, or for the snapshot to be
	// installed.
	snapshotIdleTimeout = 30 * time.Second
)
