package segment

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// handWritten publishes records that no writer would write.
func handWritten(t *testing.T, write func(*encoder)) *store {
	t.Helper()
	s := newStore(t, 64<<10, 1<<20)
	log := newLog(1)
	s.write(log.Image())
	s.write(log.Append(hardState(term1, 0, 11), entries(11, 1, term1, 10)))
	e := encoder{seed: s.writer.current.sum}
	write(&e)
	s.ok(s.writer.current.write(e.buf))
	s.writer.current.publish(s.writer.current.length)
	s.kill()
	return s
}

func TestIncompleteImageIsIgnored(t *testing.T) {
	image := raftlog.Frame{Kind: raftlog.Image, Shard: 1, Generation: 1, Peer: peer(1), Base: raftlog.Position{Index: 40, Term: term1}}
	s := handWritten(t, func(e *encoder) {
		e.record(imageBegin, &image, &image.Base, &raftmsg.HardState{Term: term1, Commit: 41}, nil)
		e.record(imageEntries, &image, nil, nil, entries(41, 2, term1, 10))
	})
	found, err := s.look()
	s.ok(err)
	if kept := keptOne(t, found); kept.Last().Index != 11 || kept.Base.Index != 10 {
		t.Fatalf("the log is (%d, %d]", kept.Base.Index, kept.Last().Index)
	}
}

func TestInconsistentRecordsInvalidateTheSequence(t *testing.T) {
	f := raftlog.Frame{Shard: 1, Generation: 1, Peer: peer(1), Base: raftlog.Position{Index: 40, Term: term1}}
	unknown := f
	unknown.Peer = peer(2)
	hs := &raftmsg.HardState{Term: term1, Commit: 41}
	for reason, write := range map[string]func(*encoder){
		"has a record within its image": func(e *encoder) {
			e.record(imageBegin, &f, &f.Base, hs, nil)
			e.record(appendRecord, &f, nil, nil, entries(12, 1, term1, 10))
		},
		"a piece of an image that does not fit": func(e *encoder) {
			e.record(imageBegin, &f, &f.Base, hs, nil)
			e.record(imageEntries, &f, nil, nil, entries(42, 1, term1, 10))
		},
		"the end of an image that does not fit": func(e *encoder) {
			e.record(imageBegin, &f, &f.Base, hs, nil)
			e.record(imageEnd, &f, &raftlog.Position{Index: 41, Term: term1}, nil, nil)
		},
		"appends 13 to a log that has (10, 11]": func(e *encoder) {
			e.record(appendRecord, &f, nil, nil, entries(13, 1, term1, 10))
		},
		"appends 10 to a log that has (10, 11]": func(e *encoder) {
			e.record(appendRecord, &f, nil, nil, entries(10, 1, term1, 10))
		},
		"which its log does not have": func(e *encoder) {
			e.record(appendRecord, &f, &raftlog.Position{Index: 11, Term: term1 + 1}, nil, entries(12, 1, term1, 10))
		},
		"does not say where its log stands": func(e *encoder) {
			e.record(appendRecord, &unknown, nil, nil, entries(13, 1, term1, 10))
		},
		"a seal stands only at the beginning": func(e *encoder) { e.seal(1, 5) },
	} {
		handWritten(t, write).expectVoid(reason)
	}
}

func TestMissingSealInvalidatesTheSequence(t *testing.T) {
	s := newStore(t, 8<<10, 256<<10)
	s.write(newLog(1).Image())
	s.ok(s.writer.addSpare())
	s.manifest.Sequences[0] = s.writer.Span()
	s.writer.rotate()
	s.writer.before = Mark{} // forgets what it has to say
	s.ok(s.writer.Write([]raftlog.Frame{newLog(1).Image()}))
	s.kill()
	s.expectVoid("should say how the file before it was left")
}

func TestIncompleteReplicaDoesNotAffectOthers(t *testing.T) {
	f := raftlog.Frame{Shard: 2, Generation: 1, Peer: peer(2)}
	for reason, write := range map[string]func(*encoder){
		"before its commit index": func(e *encoder) {
			e.record(appendRecord, &f, &raftlog.Position{Index: 5, Term: 1}, &raftmsg.HardState{Term: 1, Commit: 6}, nil)
		},
		"hard state was not found": func(e *encoder) {
			e.record(appendRecord, &f, &raftlog.Position{Index: 5, Term: 1}, nil, entries(6, 1, 1, 10))
		},
		"after its hard state's term": func(e *encoder) {
			e.record(appendRecord, &f, &raftlog.Position{Index: 5, Term: 1}, &raftmsg.HardState{Term: 1, Commit: 5}, entries(6, 1, 2, 10))
		},
	} {
		found, err := handWritten(t, write).look()
		if err != nil {
			t.Fatal(err)
		}
		keptOne(t, found)
		if err := found.Lost[peer(2)]; err == nil || !strings.Contains(err.Error(), reason) || len(found.Persisted) != 1 {
			t.Fatalf("lost because %v, not because %q", err, reason)
		}
	}
}

func TestAReplicaInTwoSequencesIsLost(t *testing.T) {
	s := newStore(t, 8<<10, 256<<10)
	s.kill()
	s.options.Workers = 2
	s.start()
	for i := range 2 {
		w, err := s.dir.Begin(i, []raftlog.Frame{newLog(1).Image()})
		s.ok(err)
		if i == 0 {
			s.manifest = Manifest{Boot: s.options.Boot}
		}
		s.manifest.Sequences = append(s.manifest.Sequences, w.Span())
		w.Close()
	}
	s.kill()
	found, err := s.look()
	s.ok(err)
	if len(found.Persisted) > 0 || found.Lost[peer(1)] == nil {
		t.Fatalf("found %+v", found)
	}
}
