package hop_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/net/hop"
	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestMessagesOfAllSizesAreDelivered(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r := start(t, insecure.NewCredentials())
		s := open(t, t.Context(), r, insecure.NewCredentials())
		large := 15 << 20
		if testing.Short() {
			large = 3 << 20
		}
		for _, size := range []int{0, 1, 4 << 10, 70 << 10, 1 << 20, large, 3} {
			echo(t, s, bytes.Repeat([]byte{'k'}, size))
		}
		if err := s.CloseSend(); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Recv(); !errors.Is(err, io.EOF) {
			t.Errorf("a stream that both sides ended well ends with %v", err)
		}
	})
}

func TestAMessageBeyondTheBoundEndsTheStream(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r := start(t, insecure.NewCredentials())
		s := open(t, t.Context(), r, insecure.NewCredentials())
		_ = s.Send(get(make([]byte, callstream.MaxMessageBytes+1))) // it may notice, or the next Recv does
		if _, err := s.Recv(); status.Code(err) != codes.Unavailable {
			t.Fatalf("the stream ended with %v", err)
		}
		echo(t, open(t, t.Context(), r, insecure.NewCredentials()), []byte("still there"))
	})
}

func TestTheFinalStatusReachesTheCaller(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r := start(t, insecure.NewCredentials())
		s := open(t, t.Context(), r, insecure.NewCredentials())
		if err := s.Send(get([]byte("refuse"))); err != nil {
			t.Fatal(err)
		}
		_, err := s.Recv()
		st := status.Convert(err)
		if st.Code() != codes.FailedPrecondition || st.Message() != "no" || len(st.Details()) != 1 {
			t.Fatalf("the stream ended with %v, details %v", err, st.Details())
		}
		if d, ok := st.Details()[0].(*kvpb.ErrorDetail); !ok || d.Message != "because" {
			t.Errorf("the detail is %v", st.Details()[0])
		}
		if err := s.Send(get(nil)); !errors.Is(err, io.EOF) {
			t.Errorf("after the end, sending says %v", err)
		}
	})
}

// The stream's context stays alive, so the release cannot depend on it.
func TestEndedStreamReleasesItsResources(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r := start(t, insecure.NewCredentials())
		before := goleak.IgnoreCurrent()
		s := open(t, t.Context(), r, insecure.NewCredentials())
		if err := s.Send(get([]byte("refuse"))); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Recv(); err == nil {
			t.Fatal("the stream goes on")
		}
		goleak.VerifyNone(t, before)
	})
}

// A status is text, and a key need not be.
func TestAnErrorMayQuoteAKey(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r := start(t, insecure.NewCredentials())
		s := open(t, t.Context(), r, insecure.NewCredentials())
		if err := s.Send(get([]byte("quote"))); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Recv(); status.Code(err) != codes.NotFound || !strings.Contains(err.Error(), "no key ?") {
			t.Errorf("the stream ended with %v", err)
		}
	})
}

func TestAStreamEndsWithItsContext(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r := start(t, insecure.NewCredentials())
		ctx, cancel := context.WithCancel(t.Context())
		s := open(t, ctx, r, insecure.NewCredentials())
		echo(t, s, []byte("a"))
		cancel()
		if _, err := s.Recv(); status.Code(err) != codes.Canceled {
			t.Errorf("the caller sees %v", err)
		}
		if err := <-r.left; err == nil {
			t.Error("the store thinks that all went well")
		}
	})
}

func TestAServerThatClosesEndsItsStreams(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r := start(t, insecure.NewCredentials())
		s := open(t, t.Context(), r, insecure.NewCredentials())
		echo(t, s, []byte("a"))
		r.hops.Close()
		if _, err := s.Recv(); err == nil || errors.Is(err, io.EOF) {
			t.Errorf("the caller sees %v", err)
		}
		if s, err := kvpb.NewShardsClient(callerOf(r.address, insecure.NewCredentials())).Serve(t.Context()); err == nil {
			if _, err := s.Recv(); err == nil {
				t.Error("a closed server serves")
			}
		}
	})
}

func TestAnUnknownMethodIsRefused(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r := start(t, insecure.NewCredentials())
		s, err := kvpb.NewKVClient(callerOf(r.address, insecure.NewCredentials())).Stream(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Recv(); status.Code(err) != codes.Unimplemented || !strings.Contains(err.Error(), "/miruvor.kv.v1.KV/Stream") {
			t.Errorf("the stream ended with %v", err)
		}
	})
}

func TestAClosedPortIsUnavailable(t *testing.T) {
	ports, err := listen.FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	address := fmt.Sprint("127.0.0.1:", ports[0])
	_, err = kvpb.NewShardsClient(hop.Caller{Address: address, Credentials: insecure.NewCredentials()}).Serve(t.Context())
	if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), address) {
		t.Errorf("the call failed with %v", err)
	}
}

// The kernel of a stopped process still accepts connections.
func TestOpeningFailsWithoutAHeartbeat(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		listener, err := nettest.Listen("127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		caller := callerOf(listener.Addr().String(), insecure.NewCredentials())
		if _, err := kvpb.NewShardsClient(caller).Serve(t.Context()); !saysNothing(err) {
			t.Errorf("the call failed with %v", err)
		}
	})
}

func saysNothing(err error) bool {
	return status.Code(err) == codes.Unavailable && strings.Contains(err.Error(), "no heartbeat")
}

// An idle stream stays open until the heartbeats stop.
func TestAStreamEndsWhenHeartbeatsStop(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r := start(t, insecure.NewCredentials())
		through := &gate{to: r.address}
		r.address = through.open(t)
		s := open(t, t.Context(), r, insecure.NewCredentials())
		time.Sleep(1500 * time.Millisecond) // of virtual time: longer than a server may be silent
		echo(t, s, []byte("still there"))
		through.shut.Store(true)
		if _, err := s.Recv(); !saysNothing(err) {
			t.Errorf("the stream ended with %v", err)
		}
	})
}

// gate passes the bytes of one connection on until it is shut.
type gate struct {
	to   string
	shut atomic.Bool
}

func (g *gate) open(t *testing.T) (address string) {
	t.Helper()
	listener, err := nettest.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() {
		near, err := listener.Accept()
		if err != nil {
			return // the test has ended
		}
		defer near.Close()
		far, err := nettest.Dial(t.Context(), g.to)
		if err != nil {
			return
		}
		defer far.Close()
		go io.Copy(far, near)
		for buffer := make([]byte, 1<<10); ; {
			n, err := far.Read(buffer)
			if err != nil {
				return
			}
			if !g.shut.Load() {
				_, _ = near.Write(buffer[:n]) // the peer may have closed
			}
		}
	}()
	return listener.Addr().String()
}

// protections create their credentials within the test, so that a certificate is valid in its virtual time.
var protections = map[string]func(*testing.T) credentials.TransportCredentials{
	"plain": func(*testing.T) credentials.TransportCredentials { return insecure.NewCredentials() },
	"TLS":   func(t *testing.T) credentials.TransportCredentials { return credentials.NewTLS(tlstest.Certificate(t)) },
}

// gRPC's own clients reach the same port, protected or not.
func TestGRPCSharesThePort(t *testing.T) {
	for name, newCredentials := range protections {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				c := newCredentials(t)
				r := start(t, c)
				echo(t, open(t, t.Context(), r, c), []byte("a"))
				conn, err := grpc.NewClient("passthrough:///"+r.address, grpc.WithTransportCredentials(c), grpc.WithContextDialer(nettest.Dial))
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				answer, err := grpc_health_v1.NewHealthClient(conn).Check(t.Context(), &grpc_health_v1.HealthCheckRequest{})
				if err != nil || answer.Status != grpc_health_v1.HealthCheckResponse_SERVING {
					t.Errorf("the health service says %v, %v", answer, err)
				}
			})
		})
	}
	t.Run("without a certificate", func(t *testing.T) {
		waittest.InVirtualTime(t, func(t *testing.T) {
			r := start(t, protections["TLS"](t))
			s, err := kvpb.NewShardsClient(callerOf(r.address, insecure.NewCredentials())).Serve(t.Context())
			if err == nil {
				_, err = s.Recv()
			}
			if status.Code(err) != codes.Unavailable {
				t.Errorf("a caller without a certificate gets %v", err)
			}
		})
	})
}

// A connection that opens no stream, or breaks the protocol, does not stay open.
func TestAConnectionWithoutAStreamIsClosed(t *testing.T) {
	for name, said := range map[string]string{"silent": "", "out of turn": "\x05\x01\x01\x00"} {
		t.Run(name, func(t *testing.T) { waittest.InVirtualTime(t, func(t *testing.T) { closedInTime(t, said) }) })
	}
}

func closedInTime(t *testing.T, said string) {
	l := bufconn.Listen(1 << 10)
	hops := hop.NewServer()
	server := grpc.NewServer(hops.WrapCredentials(insecure.NewCredentials()))
	go func() { _ = server.Serve(l) }() // ends with Stop
	defer hops.Close()
	defer server.Stop()
	c, err := l.Dial()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Write([]byte("DRPC!!!1" + said)); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	if _, err := io.Copy(io.Discard, c); err != nil {
		t.Fatal(err)
	}
	if after := time.Since(began); after > time.Minute { // of virtual time
		t.Errorf("it was closed after %v", after)
	}
}

// Arbitrary bytes on one connection do not affect the others.
func FuzzConnection(f *testing.F) {
	f.Add([]byte("\x03\x01\x01\x1e/miruvor.kv.v1.Shards/Serve\x05\x01\x02\x00"))
	f.Add([]byte("\x03\x01\x01\x00"))
	f.Add([]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, bytes []byte) {
		waittest.InVirtualTime(t, func(t *testing.T) {
			r := start(t, insecure.NewCredentials())
			r.left = make(chan error, len(bytes)+1)
			well := open(t, t.Context(), r, insecure.NewCredentials())
			c, err := nettest.Dial(t.Context(), r.address)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if _, err := c.Write(append([]byte("DRPC!!!1"), bytes...)); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			echo(t, well, []byte("still there"))
		})
	})
}
