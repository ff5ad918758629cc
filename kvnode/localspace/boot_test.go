package localspace

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/engine/mem"
)

// failedStart begins a boot of store 1 that ends before it resumes.
func failedStart(t *testing.T, e *mem.Engine, start Start) *Records {
	t.Helper()
	start.Random = rand.Uint64
	l, err := Open(e, start)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	if err := l.Admit(1, 1); err != nil {
		t.Fatal(err)
	}
	return l
}

func completeStart(t *testing.T, e *mem.Engine, start Start) *Records {
	t.Helper()
	l := failedStart(t, e, start)
	b := e.NewBatch()
	defer b.Release()
	l.PutResumed(b, metapb.RaftLog_RAFT_LOG_MEMORY)
	if err := e.Commit(b, true); err != nil {
		t.Fatal(err)
	}
	return l
}

func witnessed(l *Records) *metapb.BootMark {
	return &metapb.BootMark{Boot: l.Boot.Boot, Nonce: l.Boot.Nonce, Sequence: l.engine.SyncedSequence()}
}

func claimOf(l *Records) lineage.Claim {
	return lineage.Claim{Boot: l.Boot.Boot, Nonce: l.Boot.Nonce, Ancestors: l.Boot.Ancestors}
}

func TestACrashLoopDoesNotHideAnOldCopy(t *testing.T) {
	original := mem.New(mem.Options{})
	completeStart(t, original, Start{})
	old := original.Copy()
	seen := witnessed(completeStart(t, original, Start{}))
	for range 2 * lineage.MaxAncestors {
		failedStart(t, original, Start{})
		failedStart(t, old, Start{})
	}
	if err := lineage.Check(seen, claimOf(completeStart(t, original, Start{}))); err != nil {
		t.Errorf("the original is refused: %v", err)
	}
	if lineage.Check(seen, claimOf(completeStart(t, old, Start{}))) == nil {
		t.Error("the old copy is accepted")
	}
}

func TestARefusedCopyStartsOnlyWithNewReplicaIDs(t *testing.T) {
	e := mem.New(mem.Options{})
	seen := &metapb.BootMark{Boot: 5000, Nonce: 7}
	if err := completeStart(t, e, Start{}).RecordRefusal(&metapb.OldCopy{SeenBoot: seen.Boot}); err != nil {
		t.Fatal(err)
	}
	e = e.MachineCrash(0)
	for range 2 {
		if _, err := Open(e, Start{Random: rand.Uint64}); !errors.As(err, new(*lineage.OldCopyError)) {
			t.Fatalf("got %v, want the recorded refusal", err)
		}
	}
	failedStart(t, e, Start{RejoinOldCopy: true})
	l := completeStart(t, e, Start{})
	if err := lineage.Check(seen, claimOf(l)); err != nil {
		t.Errorf("the copy cannot rejoin: %v", err)
	}
	if l.Suspect() == nil {
		t.Error("the copy keeps its replica IDs")
	}
	if err := completeStart(t, e, Start{RejoinOldCopy: true}).Suspect(); err != nil {
		t.Errorf("a flag that was left in place costs the replica IDs again: %v", err)
	}
}

// Failed starts write to the database, so the engine may reach its synced sequence number again.
func TestAFailedStartDoesNotForgetALossOfSyncedData(t *testing.T) {
	e := mem.New(mem.Options{})
	seen := witnessed(completeStart(t, e, Start{}))
	seen.Sequence += 100
	failedStart(t, e, Start{Suspect: errors.New("sequence 5 after 9")})
	l := completeStart(t, e, Start{})
	if l.Suspect() == nil {
		t.Error("the second start trusts the disk")
	}
	if err := lineage.Check(seen, claimOf(l)); err != nil {
		t.Errorf("a store that gives up its replica IDs is refused: %v", err)
	}
}

func TestARestoredStoreJoinsItsNewClusterOnceAndWithoutItsTails(t *testing.T) {
	e := mem.New(mem.Options{})
	l := completeStart(t, e, Start{})
	tail := numberedKey(tailPrefix, 1)
	if err := errors.Join(l.save(tail, &localpb.Tail{Format: Format}, true), l.RecordRefusal(&metapb.OldCopy{SeenBoot: 3})); err != nil {
		t.Fatal(err)
	}
	for start := range uint64(2) {
		l, err := Open(e, Start{Random: rand.Uint64, RestoreAs: 9})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(l.Close)
		hasTail, _ := l.read(tail, &localpb.Tail{})
		if l.Identity.Cluster != 9 || l.Boot.Boot != 4+skippedBoots+start || hasTail {
			t.Errorf("cluster %d, boot %d, has its tail: %v", l.Identity.Cluster, l.Boot.Boot, hasTail)
		}
		if err := lineage.Check(&metapb.BootMark{Boot: 5, Sequence: 99}, claimOf(l)); err != nil {
			t.Errorf("a store that was copied later refuses it: %v", err)
		}
	}
}
