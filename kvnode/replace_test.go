package kvnode

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
)

func TestOnlyUnusableFilesLeadToAReplacement(t *testing.T) {
	for err, want := range map[error]bool{
		engine.ErrUnusable:        true,
		store.ErrCopiedLog:        true,
		&lineage.OldCopyError{}:   true,
		localspace.ErrNewerFormat: false,

		&fs.PathError{Op: "read", Err: syscall.EIO}:     true,
		&fs.PathError{Op: "write", Err: syscall.EIO}:    false,
		&fs.PathError{Op: "open", Err: syscall.EACCES}:  false,
		&fs.PathError{Op: "write", Err: syscall.ENOSPC}: false,
	} {
		if got := isUnusable(fmt.Errorf("start: %w", err)); got != want {
			t.Errorf("%v: unusable is %v", err, got)
		}
	}
}

func TestSettingAsideGoesOnAfterACrashAtAnyStep(t *testing.T) {
	for moved := range len(storeFiles) + 1 {
		n := nodeOfStore3(t)
		err := errors.Join(n.dir.beginSetAside(), os.MkdirAll(n.dir.path("set-aside.9/db/earlier"), 0o700))
		for _, name := range storeFiles[:moved] {
			err = errors.Join(err, os.Rename(n.dir.path(name), n.dir.path(partialName+"/"+name)))
		}
		if err := errors.Join(err, n.prepareDir(), n.prepareDir(), n.checkOwner()); err != nil {
			t.Fatal(err)
		}
		top, _ := fs.Glob(os.DirFS(string(n.dir)), "*")
		kept, _ := fs.Glob(os.DirFS(string(n.dir)), "*/db/*")
		if got := fmt.Sprint(top, kept, n.predecessor().Store); got != "[set-aside.10 set-aside.9] [set-aside.10/db/old set-aside.9/db/earlier] 3" {
			t.Errorf("after %d moves: %s", moved, got)
		}
	}
}

func TestADatabaseWithoutItsIdentityIsUnusableUnlessItWasDeleted(t *testing.T) {
	n := nodeOfStore3(t)
	if err := errors.Join(n.prepareDir(), n.checkOwner()); !isUnusable(err) {
		t.Errorf("with files left: %v, want an unusable directory", err)
	}
	if err := errors.Join(os.RemoveAll(n.dir.path("db")), n.prepareDir(), n.checkOwner()); err != nil {
		t.Errorf("without the database: %v, want a new store", err)
	}
}

func TestAStoreWhoseDatabaseIsLinkedToAnotherDiskIsNotReplaced(t *testing.T) {
	n := nodeOfStore3(t)
	db := n.dir.path("db")
	if err := errors.Join(n.dir.checkMovable(), os.RemoveAll(db), os.Symlink(t.TempDir(), db)); err != nil {
		t.Fatal(err)
	}
	err := n.requestReplacement(t.Context(), engine.ErrUnusable)
	if !strings.Contains(err.Error(), "symbolic link") || n.dir.settingAside() {
		t.Errorf("%v, want a refusal that names the link", err)
	}
}

func TestADirectoryGoesOnlyByAVerdictOrACommand(t *testing.T) {
	n := nodeOfStore3(t)
	if err := errors.Join(n.dir.beginSetAside(), n.prepareDir()); err != nil {
		t.Fatal(err)
	}
	a := &asideDirs{dir: n.dir, cluster: 1, log: n.config.Log}
	expect := func(verdict *pdpb.CheckRebuiltResponse, dirs, kept int) {
		t.Helper()
		a.ask = func(context.Context, *pdpb.CheckRebuiltRequest) (*pdpb.CheckRebuiltResponse, error) {
			return verdict, nil
		}
		a.runOnce(t.Context())
		if all, _ := n.dir.setAside(); len(all) != dirs || len(a.List()) != kept {
			t.Fatalf("after %v: %v, of which %v are kept; want %d and %d", verdict, all, a.List(), dirs, kept)
		}
	}
	expect(&pdpb.CheckRebuiltResponse{Rebuilt: true}, 1, 0) // no reason to keep or to delete
	for _, name := range []string{"set-aside.1", "db", "."} {
		if a.Discard(name) == nil {
			t.Fatalf("%q was discarded, although it is not kept", name)
		}
	}
	expect(&pdpb.CheckRebuiltResponse{KeepReason: "it has diverged"}, 1, 1)
	if err := errors.Join(n.dir.writeOwner(dirOwner{Cluster: 1, Store: 4}), n.dir.beginSetAside(), n.prepareDir()); err != nil {
		t.Fatal(err)
	}
	expect(nil, 2, 1)
	expect(&pdpb.CheckRebuiltResponse{DeleteReason: "all is rebuilt"}, 1, 1)
	if err := a.Discard("set-aside.1"); err != nil {
		t.Fatal(err)
	}
	expect(nil, 0, 0)
}

func TestASummaryListsTheBootsThatMayHaveActed(t *testing.T) {
	dir := dataDir(t.TempDir())
	var ancestors []*metapb.BootMark
	for i, run := range []struct {
		acts, crashes bool
		lastBoot      uint64
	}{{acts: true, lastBoot: 1}, {lastBoot: 1}, {lastBoot: 1}, {crashes: true, lastBoot: 4}, {lastBoot: 4}, {acts: true, lastBoot: 6}} {
		w, boot := &summaryWriter{dir: dir}, uint64(i+1)
		err := w.begin(&localpb.Boot{Boot: boot, Ancestors: ancestors}, &metapb.BootMark{Boot: boot - 1}, &metapb.DirectorySummary{})
		w.observe(func([]ident.StoreID) bool { return run.acts })(nil)
		if !run.crashes {
			err = errors.Join(err, w.end())
		}
		if boots := dir.summary().GetBoots(); err != nil || len(boots) == 0 || boots[len(boots)-1].Boot != run.lastBoot {
			t.Fatalf("after boot %d: %v, %v; want boot %d last", boot, boots, err, run.lastBoot)
		}
		ancestors = append(ancestors, &metapb.BootMark{Boot: boot, Sequence: 10 * boot})
	}
	data, _ := os.ReadFile(dir.path(summaryName))
	for i := range data {
		data[i] ^= 1
		if os.WriteFile(dir.path(summaryName), data, 0o600); dir.summary() != nil {
			t.Errorf("a flipped bit in byte %d goes unnoticed", i)
		}
		data[i] ^= 1
	}
}

func beginEmptySummary(t *testing.T) *summaryWriter {
	w := &summaryWriter{dir: dataDir(t.TempDir()), log: slog.New(slog.DiscardHandler)}
	if err := w.begin(&localpb.Boot{Boot: 1}, nil, &metapb.DirectorySummary{}); err != nil {
		t.Fatal(err)
	}
	return w
}

// generationsByShard is what a summary says about a directory's replicas.
type generationsByShard map[uint64]uint32

func (g generationsByShard) summary() *metapb.DirectorySummary {
	return &metapb.DirectorySummary{Generations: g}
}

func TestASummaryListsAShardFromBeforeItsReplicaIsCreated(t *testing.T) {
	w := beginEmptySummary(t)
	expect := func(when string, err error, want generationsByShard) {
		t.Helper()
		if got := w.dir.summary(); err != nil || got == nil || !maps.Equal(got.Generations, want) {
			t.Fatalf("%s: the summary is %v, with the error %v; want %v", when, got, err, want)
		}
	}
	expect("before the creation", w.addShard(7, 1), generationsByShard{7: 1})
	expect("during the creation", w.update(generationsByShard{7: 0, 8: 0}.summary), generationsByShard{7: 1})
	expect("after the creation", w.update(generationsByShard{7: 1}.summary), generationsByShard{7: 1})
	expect("while it is being sealed", w.update(generationsByShard{7: 0}.summary), generationsByShard{7: 1})
	expect("before a new generation", w.addShard(7, 2), generationsByShard{7: 1})
	expect("in the new generation", w.update(generationsByShard{7: 2}.summary), generationsByShard{7: 2})
	expect("after the replica has moved away", w.update(generationsByShard{}.summary), nil)
}

func TestASummaryIsAbsentWhileItCannotBeUpdated(t *testing.T) {
	w := beginEmptySummary(t)
	obstacle := w.dir.path(summaryName + ".tmp")
	if err := errors.Join(os.Mkdir(obstacle, 0o700), w.addShard(7, 1)); err != nil || w.dir.summary() != nil {
		t.Fatalf("after a failed write the summary is %v, with the error %v", w.dir.summary(), err)
	}
	during := w.problems()
	err := errors.Join(os.Remove(obstacle), w.update(generationsByShard{7: 0}.summary))
	if len(during) != 1 || len(w.problems()) != 0 {
		t.Errorf("the problems are %v during the failure, and %v after it", during, w.problems())
	}
	if got := w.dir.summary().GetGenerations(); err != nil || !maps.Equal(got, generationsByShard{7: 1}) {
		t.Errorf("once writes work again the summary lists %v, with the error %v", got, err)
	}
}

func TestASummaryOutlivesTheBootsThatItsDatabaseLoses(t *testing.T) {
	file := &metapb.DirectorySummary{Boots: []*metapb.BootMark{{Boot: 1, Sequence: 50}, {Boot: 2, Sequence: lineage.UnknownSequence}}}
	for sequence, want := range map[uint64]bool{50: true, 51: false} {
		found := &metapb.BootMark{Boot: 1, Sequence: sequence}
		if got := knowsBetter(file, lineage.WithoutSequences([]*metapb.BootMark{found}), found); got != want {
			t.Errorf("with a database at %v, the file is believed: %v", found, got)
		}
	}
}

// nodeOfStore3 has the files of store 3, and a database without an identity.
func nodeOfStore3(t *testing.T) *Node {
	c := Config{DataDir: t.TempDir(), RaftLogDir: t.TempDir()}.withDefaults()
	n := &Node{config: c, dir: dataDir(c.DataDir), local: &localspace.Records{Identity: &localpb.Identity{}}}
	err := errors.Join(n.dir.writeOwner(dirOwner{Cluster: 1, Store: 3}), os.WriteFile(n.dir.path(summaryName), nil, 0o600))
	for _, name := range []string{"db", "db.synced", "raft", "quarantine"} {
		err = errors.Join(err, os.MkdirAll(n.dir.path(name+"/old"), 0o700))
	}
	if err != nil {
		t.Fatal(err)
	}
	return n
}
