package hop

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
)

// If a caller cannot reach a store (the target), another store can act as a relay between them. The relay only copies
// bytes. So TLS, heartbeats and the check of the cluster ID work end to end.
//
// After its TLS handshake with the relay, the caller sends 24 bytes: relayHeader, the cluster ID and the target's
// store ID. The relay connects to the target and answers with relayHeader. On failure it closes the connection.
const (
	// relayHeader starts a relay request. It is as long as DRPC's header, because a server reads that many bytes to
	// tell the protocols apart.
	relayHeader = "RELAY!!1"
	// maxRelayed bounds a server's relayed connections, each of which has about 100 KiB of buffers. A router needs
	// one relayed connection for each store that it cannot reach directly.
	maxRelayed = 128
)

// Relay says how to reach a store through another store.
type Relay struct {
	Address string        // the address of the store that relays the connection
	Target  ident.StoreID // the store that the caller wants to reach through the relay
}

var errNotRelayed = errors.New("it does not reach the target, or relays too many connections")

// dialRelay connects to the target store through the relaying store. The context must have a deadline.
func (c Caller) dialRelay(ctx context.Context) (net.Conn, error) {
	raw, err := dialWith(ctx, c.Dial, c.Via.Address)
	if err != nil {
		return nil, err
	}
	relay, err := c.secure(ctx, c.Via.Address, raw)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	defer stop()
	if err := c.requestRelay(relay); err != nil {
		_ = raw.Close()
		return nil, fmt.Errorf("relay through %s: %w", c.Via.Address, err)
	}
	return relay, nil
}

func (c Caller) requestRelay(relay net.Conn) error {
	request := binary.BigEndian.AppendUint64([]byte(relayHeader), uint64(c.Cluster))
	request = binary.BigEndian.AppendUint64(request, uint64(c.Via.Target))
	if _, err := relay.Write(request); err != nil {
		return err
	}
	response := make([]byte, len(relayHeader))
	if _, err := io.ReadFull(relay, response); err != nil || string(response) != relayHeader {
		return errNotRelayed
	}
	return nil
}

// Relayed returns how many connections this server is forwarding to other stores.
func (s *Server) Relayed() int { return len(s.relayed) }

// relay forwards a connection that began with relayHeader. It returns when the caller or the target disconnects, or
// when this server is closed.
func (s *Server) relay(caller net.Conn) {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = caller.Close() })
	select {
	case s.relayed <- struct{}{}:
		defer func() { <-s.relayed }()
	default:
		return
	}
	// Start a timer that closes the connection if the caller does not name its target store in time. A read deadline
	// would not work. The gRPC server has accepted this connection, and clears the deadline after handing it over.
	late := time.AfterFunc(idleTimeout, cancel)
	address := s.readTarget(caller)
	late.Stop()
	if address == "" {
		return
	}
	target, err := dialWith(ctx, s.Dial, address)
	if err != nil {
		return
	}
	context.AfterFunc(ctx, func() { _ = target.Close() })
	if _, err := io.WriteString(caller, relayHeader); err != nil {
		return
	}
	// Copy bytes in both directions until either connection ends. Errors need no handling: both connections are then
	// closed, so the caller and the target both notice.
	s.served.Go(func() {
		defer cancel()
		_, _ = io.Copy(target, caller)
	})
	_, _ = io.Copy(caller, target)
}

// readTarget reads which store the caller wants to be connected to, and returns that store's address. It returns ""
// to refuse. The caller sends a store ID instead of an address, so it cannot use the relay to reach hosts outside the
// cluster.
func (s *Server) readTarget(caller net.Conn) string {
	var request struct{ Cluster, Store uint64 }
	if err := binary.Read(caller, binary.BigEndian, &request); err != nil {
		return ""
	}
	foreign := s.Cluster != 0 && ident.ClusterID(request.Cluster) != s.Cluster
	if foreign || s.Locate == nil {
		return ""
	}
	return s.Locate(ident.StoreID(request.Store))
}
