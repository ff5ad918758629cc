package etcd

import (
	"strconv"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
)

type testObserver struct {
	*testStream[v3electionpb.LeaderRequest, v3electionpb.LeaderResponse]
}

func (o testObserver) SendMsg(m any) error { return o.Send(m.(*v3electionpb.LeaderResponse)) }

// The values that an observer gets after their trimming are those that the router has held for it.
func TestNoQueueGrowsForAnObserverThatDoesNotRead(t *testing.T) {
	inBubble(t, Config{EventBytes: 1}, func(t *testing.T, f *fixture) {
		revision := f.put("e/1", "first")
		o := testObserver{newTestStream[v3electionpb.LeaderRequest, v3electionpb.LeaderResponse](f.ctx, t)}
		defer o.leave()
		go func() { o.ended <- f.server.observe(&v3electionpb.LeaderRequest{Name: []byte("e")}, o) }()
		if got := o.next(); got == nil || string(got.Kv.Value) != "first" {
			t.Fatalf("the observer got %v", got)
		}
		for i := range 50 {
			revision = f.put("e/1", strconv.Itoa(i))
			pause(f.ctx, time.Second)
		}
		f.compact(revision)
		f.shard.advance(5 * time.Minute)
		held := 0
		for o.next() != nil {
			held++
		}
		if held == 0 || held > 5 {
			t.Fatalf("the router held %d values for the observer", held)
		}
		_ = o.end() // It has missed values, so it must not go on.
	})
}
