package etcd_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router"
)

const unsentBytes = "miruvor_router_unsent_response_bytes"

var mebibyte = strings.Repeat("v", 1<<20)

// dialNarrow returns a connection that takes only 64 KiB of a response which the client has not asked for.
func (p *port) dialNarrow() *grpc.ClientConn {
	return p.dial(tlsconfig.Files{}, grpc.WithStaticStreamWindowSize(64<<10), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(16<<20)))
}

func (p *port) fill(keys string) {
	for _, key := range keys {
		p.must(p.put(string(key), mebibyte))
	}
}

func TestStalledWatchersHoldUpNoOther(t *testing.T) {
	forEachPath(t, func(t *testing.T, choose func(*port) *port) {
		p := choose(openPort(t, router.Config{MaxHeldBytes: 16 << 20}))
		alone := p.watch(p.dialNarrow(), "a")
		p.fill("a")
		time.Sleep(time.Minute) // in virtual time
		if _, err := alone.Recv(); err != nil {
			t.Errorf("a stalled watcher whose memory no other call needed got %v", err)
		}

		for range 16 {
			p.watch(p.dialNarrow(), "s")
		}
		reading := p.watch(p.conn, "k")
		p.fill("s")
		time.Sleep(time.Second) // in virtual time
		p.fill("k")
		defer time.AfterFunc(10*time.Second, func() { p.conn.Close() }).Stop()
		if _, err := reading.Recv(); err != nil {
			t.Errorf("the watcher that reads got %v", err)
		}
	})
}

func TestAnUnreadReplyYieldsToARangeThatNeedsItsMemory(t *testing.T) {
	for name, stall := range map[string]func(*port){
		"gRPC": func(p *port) {
			stream, err := p.dialNarrow().NewStream(p.t.Context(), &grpc.StreamDesc{}, "/etcdserverpb.KV/Range")
			p.must(err)
			p.must(stream.SendMsg(&pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("g")}))
		},
		"JSON": func(p *port) { p.request(http.MethodPost, "/v3/kv/range", `{"key":"YQ==","range_end":"ZA=="}`) }, //nolint:bodyclose // request closes it.
	} {
		t.Run(name, func(t *testing.T) {
			forEachPath(t, func(t *testing.T, choose func(*port) *port) {
				p := choose(openPort(t, router.Config{MaxHeldBytes: 16 << 20}))
				p.fill("abcdefghij")
				stall(p)
				time.Sleep(10 * time.Second) // in virtual time
				kv, all := pb.NewKVClient(p.dialNarrow()), &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("z")}
				if _, err := kv.Range(t.Context(), all); status.Code(err) != codes.ResourceExhausted {
					t.Fatalf("the first range got %v", err)
				}
				time.Sleep(4 * time.Second) // in virtual time
				_, err := kv.Range(t.Context(), all)
				p.must(err)
			})
		})
	}
}

func TestSlowReadersAreServedWhileMemoryIsScarce(t *testing.T) {
	forEachPath(t, func(t *testing.T, choose func(*port) *port) {
		p := choose(openPort(t, router.Config{MaxHeldBytes: 16 << 20}))
		p.fill("abcde")
		body := p.request(http.MethodPost, "/v3/kv/range", `{"key":"YQ==","range_end":"eg=="}`).Body //nolint:bodyclose // request closes it.
		stream := p.watch(p.dialNarrow(), "k")
		p.fill("kkkkkk")
		for range 6 {
			time.Sleep(2 * time.Second) // in virtual time
			_, err := io.CopyN(io.Discard, body, 512<<10)
			p.must(err)
			_, err = stream.Recv()
			p.must(err)
		}
		_, err := io.Copy(io.Discard, body)
		p.must(err)
		waittest.Until(t, "all memory is released", func() bool { return p.Metric(t, unsentBytes) == 0 })
	})
}
