package snapshot

import (
	"context"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

const throttledChunks = 100

// transfer is either end of a snapshot whose chunks each take a fixed time.
type transfer struct {
	perChunk      time.Duration
	voter, wanted bool
}

func TestSnapshotsTakeAQuarterOfTheCoresBesideClients(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		transfer
		cores, sent, received int
		idle                  bool
		wantPerChunk          time.Duration
	}{
		"sending":         {transfer: transfer{perChunk: ms}, cores: 1, sent: 1, wantPerChunk: 4 * ms},
		"receiving":       {transfer: transfer{perChunk: ms}, cores: 1, received: 1, wantPerChunk: 4 * ms},
		"several at once": {transfer: transfer{perChunk: ms}, cores: 2, sent: 1, received: 2, wantPerChunk: 6 * ms},
		"four cores":      {transfer: transfer{perChunk: ms}, cores: 4, sent: 1, wantPerChunk: ms},
		"a slow disk":     {transfer: transfer{perChunk: 100 * ms}, cores: 1, received: 1, wantPerChunk: 106 * ms},
		"no clients":      {transfer: transfer{perChunk: ms}, cores: 1, sent: 1, received: 1, idle: true, wantPerChunk: ms},
		"for a voter":     {transfer: transfer{perChunk: ms, voter: true}, cores: 1, sent: 1, received: 1, wantPerChunk: ms},
		"for a recovery":  {transfer: transfer{perChunk: ms, wanted: true}, cores: 1, sent: 1, received: 1, wantPerChunk: ms},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				throttle := NewThrottle(c.cores, func() bool { return !c.idle })
				began := time.Now()
				var all sync.WaitGroup
				for range c.received {
					all.Go(func() { c.receive(t, throttle) })
				}
				for range c.sent {
					c.send(t, throttle)
				}
				all.Wait()
				if got := time.Since(began) / throttledChunks; (got - c.wantPerChunk).Abs() > c.wantPerChunk/10 {
					t.Errorf("a chunk took %v with its pause, want %v", got, c.wantPerChunk)
				}
			})
		})
	}
}

func TestAnUrgentSnapshotDoesNotWaitForThrottledOnes(t *testing.T) {
	view := state(t, mem.New(mem.Options{}))
	defer view.Release()
	s, err := NewSender(Config{Senders: 1, Open: func(ctx context.Context, _ ident.StoreID, _ *peerpb.SnapshotHeader) (Stream, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	throttle := NewThrottle(1, nil)
	for _, voter := range []bool{false, true} {
		j := &Job{Header: transfer{voter: voter}.header(), View: view, Done: func(error) {}}
		view.Retain()
		if first, second := s.Carry(j), s.Carry(j); !first || second {
			t.Errorf("voter %v: the sender takes a first snapshot: %v, a second: %v", voter, first, second)
		}
		throttle.noteRefusal(&j.Header)
		if pause := throttle.charge(time.Second); (pause == 0) != voter {
			t.Errorf("voter %v: after a refusal the receiver pauses for %v", voter, pause)
		}
	}
}

func (x transfer) header() Header {
	h := asked(5, 4)
	h.Wanted = x.wanted
	conf := raftmsg.ConfState{Voters: []uint64{uint64(from)}, Learners: []uint64{uint64(to)}}
	if x.voter {
		conf = raftmsg.ConfState{Voters: []uint64{uint64(from), uint64(to)}}
	}
	h.Message.Snapshot.Metadata.ConfState = conf
	return h
}

func (x transfer) send(t *testing.T, throttle *Throttle) {
	e, h := mem.New(mem.Options{}), x.header()
	view := state(t, e)
	defer view.Release()
	b := e.NewBatch()
	defer b.Release()
	conf := fsm.Configuration{ConfState: h.Message.Snapshot.Metadata.ConfState}
	if err := fsm.Bootstrap(b, view.Space(), fsm.State{Generation: 3, Applied: raftlog.Position{Index: 9, Term: 4}}, conf); err != nil {
		t.Fatal(err)
	}
	for i := range byte(throttledChunks) {
		b.Put(view.Space(), keys.AppendData(nil, []byte{i}), make([]byte, ChunkBytes))
	}
	if err := e.Commit(b, false); err != nil {
		t.Fatal(err)
	}
	s, err := NewSender(Config{Throttle: throttle, Open: func(context.Context, ident.StoreID, *peerpb.SnapshotHeader) (Stream, error) { return x, nil }})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := s.send(&Job{Header: h, View: view}); err != nil {
		t.Fatal(err)
	}
}

func (x transfer) Send(*peerpb.SnapshotChunk) error {
	time.Sleep(x.perChunk) // virtual time
	return nil
}

func (transfer) Finish() (*peerpb.SnapshotReceived, error) {
	return &peerpb.SnapshotReceived{Installed: true}, nil
}

func (transfer) Close() {}

func (x transfer) receive(t *testing.T, throttle *Throttle) {
	h, left := x.header(), throttledChunks
	next := func() (*peerpb.SnapshotChunk, error) {
		if left == 0 {
			return nil, io.EOF
		}
		left--
		return &peerpb.SnapshotChunk{}, nil
	}
	if err := receiveChunks(slowReception{of: x}, &h, throttle, next); err != nil {
		t.Error(err)
	}
}

type slowReception struct {
	Reception
	of transfer
}

func (r slowReception) Take(c *peerpb.SnapshotChunk) error { return r.of.Send(c) }
