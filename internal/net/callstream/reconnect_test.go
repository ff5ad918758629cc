package callstream_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// silentServer accepts streams and never responds.
type silentServer struct {
	kvpb.UnimplementedKVServer
}

func (silentServer) Stream(s grpc.BidiStreamingServer[kvpb.Requests, kvpb.Responses]) error {
	<-s.Context().Done()
	return s.Context().Err()
}

// The backoff is long after a long outage. It ends as soon as gRPC reconnects.
func TestRestoredConnectionIsUsedAtOnce(t *testing.T) { waittest.InVirtualTime(t, backAtOnce) }

func backAtOnce(t *testing.T) {
	var up atomic.Bool
	l := bufconn.Listen(1 << 16)
	server := grpc.NewServer(callstream.ServerOptions()...)
	kvpb.RegisterKVServer(server, silentServer{})
	go func() { _ = server.Serve(l) }() // ends with Stop
	defer server.Stop()
	conn, err := grpc.NewClient("passthrough:///far", append(callstream.DialOptions(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			if !up.Load() {
				return nil, errors.New("connection refused")
			}
			return l.DialContext(ctx)
		}))...)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	s, err := callstream.New(callstream.Config{
		Open:       func(ctx context.Context) (callstream.Wire, error) { return kvpb.NewKVClient(conn).Stream(ctx) },
		Conn:       conn,
		MaxBackoff: time.Hour,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	time.Sleep(10 * time.Minute) // of virtual time, in which nothing else happens
	if s.Err() == nil {
		t.Fatal("connected although the server is down")
	}
	up.Store(true)
	time.Sleep(time.Second) // of virtual time: more than a pause of gRPC
	if err := s.Err(); err != nil {
		t.Errorf("a second after the other side came back: %v", err)
	}
}
