package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

var (
	from = ident.NewPeerID(1, 1, 1)
	to   = ident.NewPeerID(2, 1, 1)
)

// state makes a space of a replica that stands at 9 of term 4.
func state(t *testing.T, e engine.Engine) engine.View {
	t.Helper()
	space, err := e.CreateSpace()
	if err != nil {
		t.Fatal(err)
	}
	b := e.NewBatch()
	defer b.Release()
	conf := fsm.Configuration{ConfState: raftmsg.ConfState{Voters: []uint64{uint64(from), uint64(to)}}}
	err = fsm.Bootstrap(b, space, fsm.State{Generation: 3, Applied: raftlog.Position{Index: 9, Term: 4}}, conf)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 50 {
		b.Put(space, keys.AppendData(nil, fmt.Appendf(nil, "key%02d", i)), keys.AppendRecord(nil, keys.Record{Value: []byte("v")}))
	}
	if err := e.Commit(b, true); err != nil {
		t.Fatal(err)
	}
	view, err := e.View(space)
	if err != nil {
		t.Fatal(err)
	}
	return view
}

// asked is what raft asks for: the state at an index, in a term.
func asked(index, term uint64) Header {
	return Header{Shard: 7, Generation: 3, From: from, To: to, Message: raftmsg.Message{
		Type: raftpb.MsgSnap, From: uint64(from), To: uint64(to), Term: term,
		Snapshot: &raftmsg.Snapshot{Metadata: raftmsg.SnapshotMetadata{Index: index, Term: 1}},
	}}
}

func chunksOf(t *testing.T, s *Source) (chunks []*peerpb.SnapshotChunk) {
	t.Helper()
	defer s.Close()
	for {
		c, err := s.Next()
		if errors.Is(err, io.EOF) {
			return chunks
		}
		if err != nil {
			t.Fatal(err)
		}
		chunks = append(chunks, proto.CloneOf(c))
	}
}

func dump(t *testing.T, v engine.View) string {
	t.Helper()
	it, err := v.Iterate(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	var all strings.Builder
	for ok := it.First(); ok; ok = it.Next() {
		fmt.Fprintf(&all, "%x=%x ", it.Key(), it.Value())
	}
	return all.String()
}

func TestSnapshotHoldsTheStateAtOpen(t *testing.T) {
	e := mem.New(mem.Options{})
	view := state(t, e)
	defer view.Release()
	s, err := Open(view, asked(5, 4), 100)
	if err != nil {
		t.Fatal(err)
	}
	// The metadata is that of the data, not what raft had heard of.
	m := s.Header().Message.Snapshot.Metadata
	if m.Index != 9 || m.Term != 4 || len(m.ConfState.Voters) != 2 {
		t.Fatalf("metadata %+v", m)
	}
	want := dump(t, view)
	b := e.NewBatch()
	b.Put(view.Space(), keys.AppendData(nil, []byte("later")), nil)
	if err := e.Commit(b, false); err != nil {
		t.Fatal(err)
	}
	b.Release()

	stage, err := Begin(e, s.Header())
	if err != nil {
		t.Fatal(err)
	}
	chunks := chunksOf(t, s)
	if len(chunks) < 5 {
		t.Fatalf("%d chunks", len(chunks))
	}
	for _, c := range chunks {
		if err := stage.Take(c); err != nil {
			t.Fatal(err)
		}
	}
	space, err := stage.Finish()
	if err != nil {
		t.Fatal(err)
	}
	copied, err := e.View(space)
	if err != nil {
		t.Fatal(err)
	}
	defer copied.Release()
	if got := dump(t, copied); got != want {
		t.Errorf("it arrived as %s", got)
	}
}

// An unusable snapshot is detected before any data is sent.
func TestAnUnusableSnapshotIsNotSent(t *testing.T) {
	view := state(t, mem.New(mem.Options{}))
	defer view.Release()
	for name, h := range map[string]Header{
		"behind what was asked for": asked(10, 4),
		"newer than the leadership": asked(5, 3),
		"of another generation":     {Generation: 4, To: to, Message: asked(5, 4).Message},
		"without the receiver":      {Generation: 3, To: to + 1, Message: asked(5, 4).Message},
	} {
		if s, err := Open(view, h, 100); err == nil {
			s.Close()
			t.Errorf("a state %s was opened", name)
		}
	}
}

func TestDamagedStreamCreatesNoSpace(t *testing.T) {
	e := mem.New(mem.Options{})
	view := state(t, e)
	defer view.Release()
	before := len(e.Spaces())
	for name, damage := range map[string]func([]*peerpb.SnapshotChunk) []*peerpb.SnapshotChunk{
		"a flipped bit":    func(c []*peerpb.SnapshotChunk) []*peerpb.SnapshotChunk { c[1].Pairs[7] ^= 1; return c },
		"a lost chunk":     func(c []*peerpb.SnapshotChunk) []*peerpb.SnapshotChunk { return append(c[:1], c[2:]...) },
		"a lost end":       func(c []*peerpb.SnapshotChunk) []*peerpb.SnapshotChunk { return c[:len(c)-1] },
		"a repeated chunk": func(c []*peerpb.SnapshotChunk) []*peerpb.SnapshotChunk { return append(c[:1:1], c...) },
		"a second end":     func(c []*peerpb.SnapshotChunk) []*peerpb.SnapshotChunk { return append(c, c[len(c)-1]) },
	} {
		s, err := Open(view, asked(5, 4), 100)
		if err != nil {
			t.Fatal(err)
		}
		stage, err := Begin(e, s.Header())
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range damage(chunksOf(t, s)) {
			if err = stage.Take(c); err != nil {
				break
			}
		}
		if err == nil {
			_, err = stage.Finish()
		}
		stage.Abort()
		if err == nil || len(e.Spaces()) != before {
			t.Errorf("%s: error %v, %d spaces", name, err, len(e.Spaces()))
		}
	}
}

func TestTheSnapshotRateIsLimited(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s, err := NewSender(Config{
			BytesPerSecond: 1 << 20,
			Open:           func(context.Context, ident.StoreID, *peerpb.SnapshotHeader) (Stream, error) { return nil, io.EOF },
		})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		for _, chunk := range []int{1 << 10, ChunkBytes, 4 << 20} {
			began := time.Now()
			for range 4 << 20 / chunk {
				if err := s.pace(t.Context(), chunk); err != nil {
					t.Fatal(err)
				}
			}
			if took := time.Since(began); (took - 4*time.Second).Abs() > 2*maxBurst {
				t.Errorf("4 MiB in chunks of %d bytes took %v at 1 MiB a second", chunk, took)
			}
		}
	})
}

// The results of one entry, previous values included, are stored as one pair. Many small
// commands can make it large.
func TestChunksFitTheStreamLimit(t *testing.T) {
	e := mem.New(mem.Options{})
	view := state(t, e)
	defer view.Release()
	b := e.NewBatch()
	defer b.Release()
	const writes = 400
	entry := command.AppendHeader(nil, command.Header{Proposer: from, First: 1, Time: 1000, Count: writes})
	for i := range writes {
		key := fmt.Appendf(nil, "large%d", i)
		b.Put(view.Space(), keys.AppendData(nil, key), keys.AppendRecord(nil, keys.Record{Value: make([]byte, 60<<10)}))
		entry = (&command.Command{
			Kind: command.Delete, Key: key, ReturnPrevious: true,
			Session: command.Session{Client: 1, Sequence: uint64(i) + 1, AnsweredBelow: 1, FirstSent: 1000},
		}).AppendTo(entry)
	}
	s, conf, err := fsm.Load(view)
	if err := errors.Join(err, e.Commit(b, false)); err != nil {
		t.Fatal(err)
	}
	b.Reset()
	view.Retain()
	m := fsm.NewMachine(7, from, view, s, conf)
	defer m.Close()
	run := fsm.Run{Entries: raftmsg.Entries{{Index: 10, Term: 4, Data: entry}}.Raft()}
	if err := errors.Join(m.Apply(&run), m.Flush(b), e.Commit(b, false)); err != nil {
		t.Fatal(err)
	}
	source, err := Open(view, asked(5, 4), ChunkBytes)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range chunksOf(t, source) {
		if size := proto.Size(c); size > callstream.MaxMessageBytes {
			t.Errorf("a chunk has %d bytes, and a stream accepts %d", size, callstream.MaxMessageBytes)
		}
	}
}
