package callstream

import (
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
)

type tenantAccount work.Tenant

func (tenantAccount) Sent()                 {}
func (a tenantAccount) Tenant() work.Tenant { return work.Tenant(a) }

// backlogs are what a greedy tenant has queued: few large items, or many small ones.
var backlogs = []struct{ items, bytes int }{{30, 2 << 20}, {2000, 16 << 10}, {8000, 10}}

// wantTurn lets a quiet tenant add the item with the last ID once the first message has left. That item must be in one of
// the next two messages, and the others must keep their order.
func wantTurn(t *testing.T, items int, addQuiet func(), nextIDs func() []uint64) {
	t.Helper()
	quiet, greedy := uint64(items+1), nextIDs()
	addQuiet()
	for n, ids := 1, nextIDs(); len(ids) > 0; n, ids = n+1, nextIDs() {
		if at := slices.Index(ids, quiet); at >= 0 {
			ids, quiet = slices.Delete(ids, at, at+1), 0
		}
		if n == 2 && quiet != 0 {
			t.Errorf("the quiet tenant still waits behind %d items", items)
		}
		greedy = append(greedy, ids...)
	}
	if len(greedy) != items || !slices.IsSorted(greedy) {
		t.Errorf("%d of %d items have left; in order: %t", len(greedy), items, slices.IsSorted(greedy))
	}
}

func TestAnAnswerPassesTheBacklogOfAnotherTenant(t *testing.T) {
	for _, backlog := range backlogs {
		a, id := newAnswers(t.Context(), &Serving{}), uint64(0)
		respond := func(namespace uint32, value []byte) {
			id++
			a.RespondFor(tenantAccount{Namespace: namespace}, 0, &kvpb.Response{Id: id, Answer: &kvpb.Response_Get{Get: &kvpb.GetResponse{Value: value}}})
		}
		value := make([]byte, backlog.bytes)
		for range backlog.items {
			respond(1, value)
		}
		wantTurn(t, backlog.items, func() { respond(2, nil) }, func() (ids []uint64) {
			for _, x := range a.nextMessage(&kvpb.Responses{}) {
				ids = append(ids, x.response.Id)
			}
			return ids
		})
	}
}

func TestACallPassesTheBacklogOfAnotherTenant(t *testing.T) {
	for _, backlog := range backlogs {
		s := &Stream{config: Config{}.withDefaults(), began: time.Now(), pending: map[uint64]*Call{}, sweepAt: time.Now()}
		send := func(namespace uint32, value []byte) {
			c := &Call{Deadline: time.Now().Add(time.Hour), Tenant: work.Tenant{Namespace: namespace}}
			c.Request.Call = &kvpb.Request_Put{Put: &kvpb.PutRequest{Value: value}}
			if err := s.Send(c); err != nil {
				t.Fatal(err)
			}
		}
		value := make([]byte, backlog.bytes)
		for range backlog.items {
			send(1, value)
		}
		wantTurn(t, backlog.items, func() { send(2, nil) }, func() (ids []uint64) {
			var message kvpb.Requests
			s.nextBatch(&message)
			for _, r := range message.Requests {
				ids = append(ids, r.Id)
			}
			return ids
		})
		if len(s.queue) != 0 || s.inTurns != 0 || s.deadBytes != 0 {
			t.Errorf("%d calls stay in the queue, %d in turns, and %d bytes of dead ones", len(s.queue), s.inTurns, s.deadBytes)
		}
	}
}
