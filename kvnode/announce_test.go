package kvnode

import (
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
)

type countingStream struct{ lists int }

func (s *countingStream) Notify(*kvpb.Response) bool {
	s.lists++
	return true
}

func TestRoutersTakeTurnsAtTheListsOfEachWorker(t *testing.T) {
	var a announcer
	a.announce(&kvpb.Response{}) // no router is connected
	var first, second, gone countingStream
	a.add(&first)
	remove := a.add(&gone)
	a.add(&second)
	remove()

	const seconds = 64
	fromWorker0 := 0
	for range seconds {
		before := first.lists
		a.announce(&kvpb.Response{})
		fromWorker0 += first.lists - before
		a.announce(&kvpb.Response{}) // of worker 1
	}
	if first.lists != seconds || second.lists != seconds || gone.lists != 0 {
		t.Errorf("the routers got %d, %d and %d lists", first.lists, second.lists, gone.lists)
	}
	if fromWorker0 == 0 || fromWorker0 == seconds {
		t.Errorf("all lists of a worker went to one router")
	}
}
