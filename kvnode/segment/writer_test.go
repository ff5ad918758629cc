package segment

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

const term1 = 1<<32 + 1

func hardState(term, vote, commit uint64) raftmsg.HardState {
	return raftmsg.HardState{Term: term, Vote: vote, Commit: commit}
}

func TestReplicaResumesAfterAKill(t *testing.T) {
	s := newStore(t, 1<<20, 16<<20)
	log := newLog(1)
	s.write(log.Image())
	s.write(log.Append(hardState(term1, uint64(peer(1)), 10), entries(11, 3, term1, 200)))
	s.write(log.Append(hardState(term1, uint64(peer(1)), 13), nil))
	s.kill()

	found := s.recover()
	kept, ok := found.Persisted[peer(1)]
	if !ok {
		t.Fatalf("the replica was not kept: %+v", found)
	}
	restored, err := raftlog.Restore(kept, raftlog.Position{Index: 12, Term: term1}, raftmsg.ConfState{}, 1<<32)
	if err != nil {
		t.Fatal(err)
	}
	if last, _ := restored.LastIndex(); last != 13 || restored.HardState() != log.HardState() {
		t.Fatalf("it goes on at %d with %+v", last, restored.HardState())
	}
	s.begin(found.Persisted)
	if files := s.files(); len(files) != 1 || !strings.Contains(files[0], "00000002-") {
		t.Fatalf("after the start these files lie there: %v", files)
	}
}

// An image of several pieces, in one write that exceeds the reusable buffer.
func TestALargeLogIsRecoveredFromItsImage(t *testing.T) {
	s := newStore(t, 1<<20, 64<<20)
	log := newLog(1)
	log.Append(hardState(term1, 0, 10), entries(11, 60, term1, 100<<10))
	s.write(log.Image())
	s.write(log.Append(hardState(term1, 0, 12), entries(71, 1, term1, 0)))
	if c := cap(s.writer.records.buf); c > 4<<20 {
		t.Fatalf("the writer keeps a buffer of %d bytes", c)
	}
	s.kill()
	f := log.Image()
	want := raftlog.Persisted{Shard: 1, Generation: 1, Peer: peer(1), Base: f.Base, HardState: f.HardState, Entries: f.Entries}
	if d := differs(keptOne(t, s.recover()), want); d != "" {
		t.Fatal(d)
	}
}

func TestFileIsWrittenOnlyAfterTheManifestListsIt(t *testing.T) {
	s := newStore(t, 8<<10, 1<<20)
	log := newLog(1)
	s.write(log.Image())
	var requested Span
	next := uint64(11)
	turn := func() {
		s.ok(s.writer.Write([]raftlog.Frame{log.Append(raftmsg.HardState{}, entries(next, 1, term1, 1000))}))
		next++
		span, changed, err := s.writer.PrepareRotation()
		s.ok(err)
		if changed {
			requested = span
		}
	}
	for range 20 {
		turn()
	}
	if requested.Newest != 2 || len(s.files()) != 2 {
		t.Fatalf("half way the record should name a second file, and no third one: %+v, %v", requested, s.files())
	}
	if n := s.writer.current.name.number; n != 1 {
		t.Fatalf("file %d is written and the record does not name it", n)
	}
	s.ok(s.writer.ConfirmSpan(requested))
	turn()
	if n := s.writer.current.name.number; n != 2 {
		t.Fatalf("the record names file 2, and file %d is written", n)
	}
}

func peersOf(holds []Holder) (peers []ident.PeerID) {
	for _, p := range holds {
		peers = append(peers, p.Peer)
	}
	return peers
}

func TestAnIdleReplicaIsMovedOutOfTheOldestFile(t *testing.T) {
	s := newStore(t, 8<<10, 64<<10)
	idle, busy := newLog(1), newLog(2)
	s.write(idle.Image(), busy.Image())
	next := uint64(11)
	turn := func(more ...raftlog.Frame) {
		s.write(append(more, busy.Append(hardState(term1, 0, next), entries(next, 1, term1, 1000)))...)
		busy.Applied(raftlog.Position{Index: next, Term: term1}, nil)
		busy.Compact(next)
		s.writer.Compacted(peer(2), next)
		next++
	}
	for len(s.writer.Holders()) == 0 {
		turn()
	}
	if holds := s.writer.Holders(); !slices.Equal(peersOf(holds), []ident.PeerID{peer(1)}) {
		t.Fatalf("the idle replica holds the oldest file, and these are named: %v", holds)
	}
	before := s.manifest.Sequences[0].Oldest
	turn(idle.Image())
	turn()
	if now := s.manifest.Sequences[0].Oldest; before != 1 || now == 1 {
		t.Fatalf("the oldest file was %d and is %d", before, now)
	}
	for range 1000 {
		turn()
		for _, p := range s.writer.Holders() {
			if p.Peer != peer(1) {
				t.Fatalf("%v is compacted as it goes and holds a file", p.Peer)
			}
			turn(idle.Image())
		}
	}
	if bytes := s.writer.total; bytes > 48<<10 {
		t.Fatalf("after 1000 turns the files take %d bytes", bytes)
	}
	s.kill()
	found := s.recover()
	if d := differs(found.Persisted[peer(1)], raftlog.Persisted{Shard: 1, Generation: 1, Peer: peer(1), Base: idle.Base(), HardState: idle.HardState()}); d != "" {
		t.Fatalf("the idle replica: %s", d)
	}
}

func TestBudgetRefusesWritesAndReservesSpaceForImages(t *testing.T) {
	s := newStore(t, 8<<10, 64<<10)
	log := newLog(1)
	s.write(log.Image())
	next := uint64(11)
	for {
		frame := raftlog.Frame{Kind: raftlog.Append, Shard: 1, Generation: 1, Peer: peer(1), Entries: entries(next, 1, term1, 1000)}
		err := s.writer.Write([]raftlog.Frame{frame})
		if errors.Is(err, ErrFull) {
			break
		}
		s.ok(err)
		log.Append(raftmsg.HardState{}, frame.Entries)
		s.tend()
		next++
	}
	if room := s.writer.Room(); room > 1100 {
		t.Fatalf("refused with %d bytes of room", room)
	}
	// What was refused does not count, and what has been compacted frees files.
	log.Applied(raftlog.Position{Index: next - 1, Term: term1}, nil)
	log.Compact(next - 1)
	s.writer.Compacted(peer(1), next-1)
	if holds := s.writer.Holders(); !slices.Equal(peersOf(holds), []ident.PeerID{peer(1)}) {
		t.Fatalf("the hard state holds the oldest file, and these are named: %v", holds)
	}
	s.write(log.Image())
	s.tend()
	if room := s.writer.Room(); room < 32<<10 {
		t.Fatalf("after the image there are %d bytes of room", room)
	}
	s.write(log.Append(hardState(term1, 0, next-1), entries(next, 1, term1, 1000)))
	s.kill()
	kept := keptOne(t, s.recover())
	if last := kept.Last().Index; last != next {
		t.Fatalf("the log ends at %d, not at %d", last, next)
	}
}

func keptOne(t *testing.T, r *Recovery) raftlog.Persisted {
	t.Helper()
	kept, ok := r.Persisted[peer(1)]
	if !ok {
		t.Fatalf("nothing was kept: %+v", r)
	}
	return kept
}

func TestRemovedReplicaIsGoneAndPinsNothing(t *testing.T) {
	s := newStore(t, 8<<10, 64<<10)
	s.write(newLog(1).Image(), newLog(2).Image())
	s.write(raftlog.Frame{Kind: raftlog.Forget, Shard: 1, Generation: 1, Peer: peer(1)})
	if n := s.writer.files[0].holders; n != 1 {
		t.Fatalf("%d replicas hold the file", n)
	}
	s.kill()
	found := s.recover()
	if _, there := found.Persisted[peer(1)]; there || len(found.Persisted) != 1 || len(found.Lost) != 0 {
		t.Fatalf("found %+v", found)
	}
}

func TestFirstFrameMustBeAnImage(t *testing.T) {
	s := newStore(t, 8<<10, 64<<10)
	defer func() {
		if recover() == nil {
			t.Fatal("a log without a beginning was written")
		}
	}()
	_ = s.writer.Write([]raftlog.Frame{newLog(1).Append(hardState(term1, 0, 10), nil)})
}

// copyOver puts a copy of a file in its place.
func copyOver(t testing.TB, path string) {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	// Beside it first, so that the copy cannot be given the same inode.
	if err := os.WriteFile(path+".copy", content, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".copy", path); err != nil {
		t.Fatal(err)
	}
}

// When nearly all data in the files is live, copying it frees nothing.
func TestImagesAreRequestedOnlyIfTheyFreeSpace(t *testing.T) {
	s := newStore(t, 32<<10, 256<<10)
	logs := []*raftlog.Log{newLog(1), newLog(2)}
	s.write(logs[0].Image(), logs[1].Image())
	next := uint64(11)
	for s.writer.Room() > 32<<10 {
		for _, log := range logs {
			s.write(log.Append(hardState(term1, 0, next-1), entries(next, 1, term1, 900)))
		}
		next++
	}
	if holds := s.writer.Holders(); len(holds) > 0 {
		t.Fatalf("all is needed, and images are asked for of %v", holds)
	}
	// Half of one log is compacted: the oldest file is still pinned, and now
	// there is something to gain.
	for _, log := range logs {
		log.Applied(raftlog.Position{Index: next - 1, Term: term1}, nil)
	}
	logs[0].Compact(next - 20)
	s.writer.Compacted(peer(1), next-20)
	if holds := s.writer.Holders(); !slices.Equal(peersOf(holds), []ident.PeerID{peer(2)}) {
		t.Fatalf("one log holds the oldest file, and images are asked for of %v", holds)
	}
}
