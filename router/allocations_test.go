package router_test

import (
	"bytes"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// These tests count the allocations of router, client and fake store together. Requests travel in
// bulk, so that the cost of their messages is less than one allocation each.
const bulk = 250

// openAnswering returns a fixture whose stores find every key and apply every put. They know no Txn, so each Redis
// command travels alone.
func openAnswering(t *testing.T) *livetest.Fixture {
	h := livetest.Open(t, 1, router.Config{RedisPipelines: "concurrent"})
	put := &kvpb.Response_Put{Put: &kvpb.PutResponse{Applied: true}}
	get := &kvpb.Response_Get{Get: &kvpb.GetResponse{Found: true, Value: []byte("v")}}
	h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		if r.GetPut() != nil {
			return &kvpb.Response{Answer: put}, true
		}
		return &kvpb.Response{Answer: get}, true
	})
	return h
}

func checkAllocations(t *testing.T, what string, most int, sendBulk func()) {
	t.Helper()
	if got := testing.AllocsPerRun(20, sendBulk) / bulk; int(got) > most {
		t.Errorf("%s takes %.1f allocations, want less than %d", what, got, most+1)
	}
}

func TestAllocationsOfStreamedGets(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		stream, err := openAnswering(t).KV.Stream(livetest.Within(t, time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		gets := &kvpb.Requests{}
		for i := range bulk {
			get := &kvpb.GetRequest{Key: fmt.Appendf(nil, "key%d", i)}
			gets.Requests = append(gets.Requests, &kvpb.Request{Id: uint64(i + 1), Call: &kvpb.Request_Get{Get: get}})
		}
		checkAllocations(t, "a get", 22, func() {
			if err := stream.Send(gets); err != nil {
				t.Fatal(err)
			}
			for left := bulk; left > 0; {
				message, err := stream.Recv()
				if err != nil || !message.Responses[0].GetGet().GetFound() {
					t.Fatal(message, err)
				}
				left -= len(message.Responses)
			}
		})
	})
}

func TestAllocationsOfRedisCommands(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		nc, err := nettest.Dial(t.Context(), openAnswering(t).Router.RedisAddr())
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		nc.SetDeadline(time.Now().Add(time.Minute))
		for _, c := range []struct {
			name, command, reply string
			most                 int
		}{
			{"GET", "*2\r\n$3\r\nGET\r\n$4\r\n%04d\r\n", "$1\r\nv\r\n", 17},
			{"SET", "*3\r\n$3\r\nSET\r\n$4\r\n%04d\r\n$1\r\nv\r\n", "+OK\r\n", 20},
		} {
			var pipeline []byte
			for i := range bulk {
				pipeline = fmt.Appendf(pipeline, c.command, i)
			}
			want := bytes.Repeat([]byte(c.reply), bulk)
			got := make([]byte, len(want))
			checkAllocations(t, c.name, c.most, func() {
				nc.Write(pipeline)
				if _, err := io.ReadFull(nc, got); err != nil || !bytes.Equal(got, want) {
					t.Fatalf("%s: %.40q, %v", c.name, got, err)
				}
			})
		}
	})
}
