package kvnode

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard/engine"
)

func TestOnlyUnusableFilesLeadToAReplacement(t *testing.T) {
	for err, want := range map[error]bool{
		engine.ErrUnusable:      true,
		store.ErrCopiedLog:      true,
		&lineage.OldCopyError{}: true,
		store.ErrNewerFormat:    false,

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
		err := errors.Join(n.dir.beginSetAside(), os.MkdirAll(n.dir.setAside().path("db/earlier"), 0o700))
		for _, name := range storeFiles[:moved] {
			err = errors.Join(err, os.Rename(n.dir.path(name), n.dir.path(partialName+"/"+name)))
		}
		if err := errors.Join(err, n.prepareDir(), n.prepareDir(), n.checkOwner()); err != nil {
			t.Fatal(err)
		}
		top, _ := fs.Glob(os.DirFS(string(n.dir)), "*")
		kept, _ := fs.Glob(os.DirFS(string(n.dir.setAside())), "*/*")
		if got := fmt.Sprint(top, kept, n.predecessor().Store); got != "[set-aside] [db/old db.synced/old raft/old] 3" {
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

// nodeOfStore3 has the files of store 3, and a database without an identity.
func nodeOfStore3(t *testing.T) *Node {
	c := Config{DataDir: t.TempDir(), RaftLogDir: t.TempDir()}.withDefaults()
	n := &Node{config: c, dir: dataDir(c.DataDir), local: &store.Local{Identity: &localpb.Identity{}}}
	err := n.dir.writeOwner(dirOwner{Cluster: 1, Store: 3})
	for _, name := range []string{"db", "db.synced", "raft"} {
		err = errors.Join(err, os.MkdirAll(n.dir.path(name+"/old"), 0o700))
	}
	if err != nil {
		t.Fatal(err)
	}
	return n
}
