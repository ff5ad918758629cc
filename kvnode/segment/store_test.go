package segment

import (
	"bytes"
	"fmt"
	"path/filepath"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// testOwner owns the files of the tests.
var testOwner = Owner{Cluster: 0xc1, Store: 3, Directory: [16]byte{0xd1, 0xd2}, OSBoot: "5f2c-this-boot"}

// store is a store with one worker: it keeps the record that the product keeps
// in RocksDB, and restarts.
type store struct {
	t        testing.TB
	options  Options
	dir      *Dir
	writer   *Writer
	manifest Manifest
}

// newStore starts a store whose log is empty.
func newStore(t testing.TB, file, budget int64) *store {
	t.Helper()
	s := &store{t: t, options: Options{
		Path: filepath.Join(t.TempDir(), "log"), Owner: testOwner, Workers: 1,
		FileBytes: file, BudgetBytes: budget,
	}}
	s.start()
	s.begin(nil)
	t.Cleanup(s.kill)
	return s
}

// start opens the directory in the next life.
func (s *store) start() {
	s.t.Helper()
	s.options.Boot++
	dir, err := Open(s.options)
	if err != nil {
		s.t.Fatalf("start: %v", err)
	}
	s.dir = dir
}

// begin writes the images of what was kept, and the record.
func (s *store) begin(kept map[ident.PeerID]raftlog.Persisted) {
	s.t.Helper()
	var images []raftlog.Frame
	for _, k := range kept {
		images = append(images, imageOf(k))
	}
	w, err := s.dir.Begin(0, images)
	if err != nil {
		s.t.Fatalf("begin: %v", err)
	}
	s.writer = w
	s.manifest = Manifest{Boot: s.options.Boot, Sequences: []Span{w.Span()}}
	s.ok(w.ConfirmSpan(w.Span()))
	s.ok(s.dir.Sweep())
}

// kill ends the life as kill -9 does: nothing is said to the files.
func (s *store) kill() {
	if s.writer != nil {
		s.writer.Close()
	}
	if s.dir != nil {
		s.dir.Close()
	}
	s.writer, s.dir = nil, nil
}

// recover starts the next life and returns what it finds.
func (s *store) recover() *Recovery {
	s.t.Helper()
	s.start()
	r, err := s.dir.Recover(s.manifest)
	if err != nil {
		s.t.Fatalf("recover: %v", err)
	}
	return r
}

// write writes a turn and does what it leaves to be done.
func (s *store) write(frames ...raftlog.Frame) {
	s.t.Helper()
	s.ok(s.writer.Write(frames))
	s.tend()
}

// tend does the writer's bidding at once.
func (s *store) tend() {
	s.t.Helper()
	span, changed, err := s.writer.PrepareRotation()
	s.ok(err)
	if changed {
		s.manifest.Sequences[0] = span
		s.ok(s.writer.ConfirmSpan(span))
	}
}

func (s *store) ok(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// files are the paths of the files that lie in the directory.
func (s *store) files() []string {
	s.t.Helper()
	paths, err := filepath.Glob(filepath.Join(s.options.Path, "*.segment"))
	s.ok(err)
	return paths
}

func imageOf(k raftlog.Persisted) raftlog.Frame {
	return raftlog.Frame{
		Kind: raftlog.Image, Shard: k.Shard, Generation: k.Generation, Peer: k.Peer,
		Base: k.Base, HardState: k.HardState, Entries: k.Entries,
	}
}

// peer names the n-th replica of the tests.
func peer(n uint64) ident.PeerID { return ident.NewPeerID(testOwner.Store, 1, n) }

// newLog is the log of the n-th replica, with nothing in it.
func newLog(n uint64) *raftlog.Log {
	return raftlog.New(ident.ShardID(n), 1, peer(n), raftlog.Position{Index: 10, Term: 1<<32 + 1}, raftmsg.ConfState{}, 1<<32)
}

// entries makes entries of one term.
func entries(first uint64, n int, term uint64, size int) []*raftpb.Entry {
	es := make([]*raftpb.Entry, n)
	for i := range es {
		index := first + uint64(i)
		data := bytes.Repeat([]byte(fmt.Sprintf("%d/%d ", index, term)), size/4+1)[:size]
		es[i] = raftmsg.Entry{Index: index, Term: term, Type: raftpb.EntryType(index % 3), Data: data}.Raft()
	}
	return es
}

// differs says how two logs are not the same; "" if they are.
func differs(got, want raftlog.Persisted) string {
	switch {
	case got.Shard != want.Shard || got.Generation != want.Generation || got.Peer != want.Peer:
		return fmt.Sprintf("it is %v of shard %v generation %d, not %v of shard %v generation %d",
			got.Peer, got.Shard, got.Generation, want.Peer, want.Shard, want.Generation)
	case got.HardState != want.HardState:
		return fmt.Sprintf("hard state %+v, not %+v", got.HardState, want.HardState)
	case got.Base != want.Base:
		return fmt.Sprintf("base %v, not %v", got.Base, want.Base)
	case len(got.Entries) != len(want.Entries):
		return fmt.Sprintf("it ends at %v, not %v", got.Last(), want.Last())
	}
	for i := range got.Entries {
		g, w := got.Entries[i], want.Entries[i]
		if g.GetIndex() != w.GetIndex() || g.GetTerm() != w.GetTerm() || g.GetType() != w.GetType() || !bytes.Equal(g.Data, w.Data) {
			return fmt.Sprintf("entry %d is %v, not %v", i, g, w)
		}
	}
	return ""
}
