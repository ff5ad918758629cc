package untrusted

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// fixture is a server behind a gate, in memory, so that time can be simulated.
type fixture struct {
	kvpb.UnimplementedKVServer
	known    atomic.Bool
	gate     *Gate
	listener *bufconn.Listener
	client   kvpb.KVClient
}

func open(t *testing.T) *fixture {
	f := &fixture{listener: bufconn.Listen(1 << 20)}
	f.gate = NewGate(Config{MaxCalls: 8, MaxBytes: 32 << 20, Trust: func(context.Context) Trust {
		if f.known.Load() {
			return User
		}
		return Unknown
	}})
	server := grpc.NewServer(grpc.StreamInterceptor(f.gate.InterceptStream))
	kvpb.RegisterKVServer(f.gate.Registrar(server), f)
	go server.Serve(f.listener)
	conn, err := grpc.NewClient("passthrough:///memory", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return f.listener.Dial() }))
	if err != nil {
		t.Fatal(err)
	}
	f.client = kvpb.NewKVClient(conn)
	t.Cleanup(func() {
		conn.Close()
		server.Stop()
		synctest.Wait()
		if used := f.gate.Used(); used != 0 {
			t.Errorf("%d bytes remain charged", used)
		}
	})
	return f
}

func (*fixture) Put(_ context.Context, r *kvpb.PutRequest) (*kvpb.PutResponse, error) {
	return &kvpb.PutResponse{Version: uint64(len(r.Value))}, nil
}

func (*fixture) Stream(stream grpc.BidiStreamingServer[kvpb.Requests, kvpb.Responses]) error {
	for {
		if _, err := stream.Recv(); err != nil {
			return err
		}
		stream.Send(&kvpb.Responses{})
	}
}

func TestABegunMessageEndsThirtySecondsAfterItsLastProgress(t *testing.T) {
	for _, method := range []string{kvpb.KV_Put_FullMethodName, kvpb.KV_Scan_FullMethodName, kvpb.KV_Stream_FullMethodName} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			f, began := open(t), time.Now()
			f.known.Store(true)
			transport := &http.Transport{
				Protocols:   new(http.Protocols),
				DialContext: func(context.Context, string, string) (net.Conn, error) { return f.listener.Dial() },
			}
			transport.Protocols.SetUnencryptedHTTP2(true)
			body, sender := io.Pipe()
			go func() {
				sender.Write([]byte{0, 0, 0x40, 0, 0})
				for _, n := range []int{partBytes, partBytes, 1} {
					<-time.After(20 * time.Second)
					sender.Write(make([]byte, n))
				}
			}()
			response, err := (&http.Client{Transport: transport, Timeout: time.Hour}).Post("http://memory"+method, "application/grpc", body)
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close()
			if said := response.Header.Get("Grpc-Message"); !strings.Contains(said, "did not come") || time.Since(began) != 70*time.Second {
				t.Errorf("%s ended after %v: %q", method, time.Since(began), said)
			}
		})
	}
}

func TestSilentStreamsOfUnknownCallersAreFewAndEnd(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t)
		var streams []grpc.BidiStreamingClient[kvpb.Requests, kvpb.Responses]
		for range 500 {
			stream, _ := f.client.Stream(t.Context())
			streams = append(streams, stream)
		}
		synctest.Wait()
		if _, err := f.client.Put(t.Context(), &kvpb.PutRequest{}); err != nil {
			t.Errorf("a unary call beside them: %v", err)
		}
		ends := map[codes.Code]int{}
		for _, stream := range streams {
			_, err := stream.Recv()
			ends[status.Code(err)]++
		}
		if ends[codes.Unauthenticated] != 448 || ends[codes.ResourceExhausted] != 52 {
			t.Errorf("they ended with %v", ends)
		}
	})
}

func TestAStreamMayIdleOnceItsCallerIsKnown(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t)
		stream, _ := f.client.Stream(t.Context())
		synctest.Wait()
		f.known.Store(true)
		for range 2 {
			<-time.After(10 * time.Minute)
			stream.Send(&kvpb.Requests{})
			if _, err := stream.Recv(); err != nil || f.gate.unknown.calls.Used() != 0 {
				t.Fatalf("%v, with %d bytes charged to unknown callers", err, f.gate.unknown.calls.Used())
			}
		}
	})
}

func TestMessagesAreChargedForWhatTheyBecome(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := open(t)
		f.known.Store(true)
		for size, want := range map[int]codes.Code{1 << 20: codes.OK, 15 << 20: codes.ResourceExhausted} {
			got, err := f.client.Put(t.Context(), &kvpb.PutRequest{Value: bytes.Repeat([]byte("v"), size)}, grpc.UseCompressor(gzip.Name))
			if status.Code(err) != want || (err == nil && got.Version != uint64(size)) {
				t.Errorf("%d compressed bytes: %v, %v", size, got, err)
			}
		}
		_, err := f.client.BatchWrite(t.Context(), &kvpb.BatchWriteRequest{Writes: make([]*kvpb.Write, 200_000)})
		if kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_TOO_LARGE {
			t.Errorf("a user's empty writes: %v", err)
		}
	})
}
