package segment

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// After each of many random power cuts, the log equals its state at the last synced turn or a
// later one.
func TestDiskLogRecoversAtLeastToItsLastSync(t *testing.T) {
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { livePowerless(t, rand.New(rand.NewPCG(seed, 1))) })
	}
}

// powerless is a store of one replica whose log lies on a disk.
type powerless struct {
	*store
	rng    *rand.Rand
	log    *raftlog.Log
	turns  []raftlog.Persisted // what the log was after each turn of this life
	synced int                 // the newest turn that counts
	under  *PendingSync        // a sync under way
	upTo   int                 // the newest turn that it covers
	span   *Span               // what PrepareRotation asked for and is not synced yet
}

func livePowerless(t *testing.T, rng *rand.Rand) {
	s := &powerless{rng: rng, store: &store{t: t, options: Options{
		Path: filepath.Join(t.TempDir(), "log"), Owner: testOwner, Workers: 1,
		FileBytes: headerBytes, BudgetBytes: 1 << 20, Disk: true,
	}}}
	s.start()
	s.log = newLog(1)
	s.store.begin(map[ident.PeerID]raftlog.Persisted{peer(1): s.image()})
	for range 6 {
		s.turns, s.synced, s.under, s.span = []raftlog.Persisted{s.image()}, 0, nil, nil
		for range 20 + rng.IntN(150) {
			s.live()
		}
		s.kill()
		s.ok(CutPower(s.options.Path, rng.IntN))
		s.options.Owner.OSBoot += "+"
		s.comeBack()
	}
	s.kill()
}

func (s *powerless) image() raftlog.Persisted {
	f := s.log.Image()
	return raftlog.Persisted{
		Shard: f.Shard, Generation: f.Generation, Peer: f.Peer,
		Base: f.Base, HardState: f.HardState, Entries: append(f.Entries[:0:0], f.Entries...),
	}
}

// live is one step of a life: a turn, the beginning or the end of a sync.
func (s *powerless) live() {
	switch x := s.rng.IntN(10); {
	case x < 6:
		last := s.turns[len(s.turns)-1].Last()
		s.ok(s.writer.Write([]raftlog.Frame{s.log.Append(hardState(term1, 0, last.Index), entries(last.Index+1, 1+s.rng.IntN(3), term1, s.rng.IntN(600)))}))
		s.turns = append(s.turns, s.image())
	case x < 7 && s.under == nil && s.span == nil:
		if span, changed, err := s.writer.PrepareRotation(); err != nil {
			s.t.Fatal(err)
		} else if changed {
			s.span = &span
			s.under, s.upTo = s.writer.PendingSync(), len(s.turns)-1
		}
	case x < 8 && s.under == nil:
		s.under, s.upTo = s.writer.PendingSync(), len(s.turns)-1
	case s.under != nil:
		s.ok(s.under.Sync())
		s.writer.MarkSynced(s.under)
		s.synced, s.under = s.upTo, nil
		if s.span != nil {
			s.manifest.Sequences[0] = *s.span
			s.ok(s.writer.ConfirmSpan(*s.span))
			s.span = nil
		}
	}
}

func (s *powerless) comeBack() {
	s.start()
	found, err := s.dir.Recover(s.manifest)
	s.ok(err)
	kept, ok := found.Persisted[peer(1)]
	if !ok {
		s.t.Fatalf("the replica is lost: %v, void: %v", found.Lost, found.Void)
	}
	at := -1
	for i := range s.turns {
		if differs(kept, s.turns[i]) == "" {
			at = i
		}
	}
	if at < s.synced {
		s.t.Fatalf("came back as of turn %d of %d, and turn %d was synced", at, len(s.turns)-1, s.synced)
	}
	s.log, err = raftlog.Restore(kept, kept.Base, raftmsg.ConfState{}, 1)
	s.ok(err)
	s.store.begin(map[ident.PeerID]raftlog.Persisted{peer(1): kept})
}

// A flipped byte in synced data must not be mistaken for the end of the log.
func TestDamageBelowTheSyncedLengthIsNotATornTail(t *testing.T) {
	s := newStore(t, 64<<10, 1<<20)
	s.kill()
	s.options.Disk = true
	s.options.Path = filepath.Join(t.TempDir(), "disk")
	s.start()
	log := newLog(1)
	s.begin(map[ident.PeerID]raftlog.Persisted{peer(1): {
		Shard: 1, Generation: 1, Peer: peer(1), Base: log.Base(), HardState: log.HardState(),
	}})
	s.write(log.Append(hardState(term1, 0, log.Base().Index), entries(log.Base().Index+1, 1, term1, 100)))
	u := s.writer.PendingSync()
	s.ok(u.Sync())
	s.writer.MarkSynced(u)
	at := headerBytes + int(s.writer.current.length) - 10
	name := s.writer.path(s.writer.current.name.number)
	s.kill()
	overwrite(t, name, at, 0xff)
	s.expectVoid("does not match its checksum")
}
