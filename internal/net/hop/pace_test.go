package hop_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/net/hop"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

type countedConn struct {
	net.Conn

	reads *atomic.Int64
}

func (c countedConn) Read(to []byte) (int, error) {
	c.reads.Add(1)
	return c.Conn.Read(to)
}

// openIdle opens a stream through a gate, and leaves it unused for the given time. Its reads are counted.
func openIdle(t *testing.T, mayIdle bool, idle time.Duration) (_ calls, _ *gate, reads *atomic.Int64, ended <-chan error) {
	through, reads := &gate{to: start(t, insecure.NewCredentials()).address}, &atomic.Int64{}
	caller := hop.Caller{Address: through.open(t), Credentials: insecure.NewCredentials(), MayIdle: mayIdle}
	caller.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		c, err := nettest.Dial(ctx, address)
		return countedConn{c, reads}, err
	}
	s, err := kvpb.NewShardsClient(caller).Serve(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	end := make(chan error, 1)
	go func() {
		for {
			if _, err := s.Recv(); err != nil {
				end <- err
				return
			}
		}
	}()
	time.Sleep(idle) // of virtual time
	return s, through, reads, end
}

func TestOnlyAStreamThatMayIdleHasFewerHeartbeats(t *testing.T) {
	for mayIdle, want := range map[bool]int64{true: 30, false: 240} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			_, _, reads, ended := openIdle(t, mayIdle, 10100*time.Millisecond)
			reads.Store(0)
			time.Sleep(time.Minute) // of virtual time
			if got := reads.Load(); got != want || len(ended) > 0 {
				t.Errorf("may idle %v: %d heartbeats in a minute, want %d; ended: %v", mayIdle, got, want, len(ended) > 0)
			}
		})
	}
}

func TestAStreamThatMayIdleOutlastsAnyPause(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s, _, _, ended := openIdle(t, true, 0)
		for pause := time.Duration(0); pause < 12*time.Second; pause += 70 * time.Millisecond {
			time.Sleep(pause) // of virtual time
			if err := s.Send(get(nil)); err != nil || len(ended) > 0 {
				t.Fatalf("the stream has ended around a pause of %v: %v", pause, <-ended)
			}
		}
	})
}

func TestAnIdleStreamFindsASilentServer(t *testing.T) {
	for sends, within := range map[bool]time.Duration{true: 1250 * time.Millisecond, false: 10 * time.Second} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			s, through, _, ended := openIdle(t, true, 10100*time.Millisecond)
			through.shut.Store(true)
			began := time.Now()
			if sends {
				_ = s.Send(get(nil))
			}
			if err := <-ended; !saysNothing(err) || time.Since(began) > within {
				t.Errorf("with a message %v: the stream has ended after %v with %v", sends, time.Since(began), err)
			}
		})
	}
}
