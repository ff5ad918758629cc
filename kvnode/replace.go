package kvnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// A store whose data directory is unusable is replaced by a new store at the same address (R48):
//
//  1. The store fails to start, asks the placement driver to remove it from the cluster, and exits. If the driver
//     agrees, the store records the agreement on disk before exiting. Without an agreement, the next start tries the
//     directory again, in case the error was transient.
//  2. After an agreement, the next start moves the old files to a subdirectory. The process joins as a new store, and
//     receives replicas.
//  3. The new store deletes the old files if other stores provably have every write in them. Otherwise it keeps the
//     files for an administrator (replace_aside.go).
//
// It is harmless if a crash loses the record of the agreement. A removed store cannot rejoin, so step 1 repeats, and
// the driver agrees again.

// isUnusable reports whether the store has failed to start because of the content of its data directory. It returns
// false if the cause is a setting, a permission, a full disk or the software version. Note that engine.ErrNoSpace
// means that a replica's key space is missing, not that the disk is full.
func isUnusable(err error) bool {
	if file, ok := errors.AsType[*fs.PathError](err); ok && errors.Is(file, syscall.EIO) && (file.Op == "read" || file.Op == "open") {
		return true
	}
	return errors.Is(err, engine.ErrUnusable) || errors.Is(err, engine.ErrDamaged) || errors.Is(err, engine.ErrNoSpace) ||
		errors.Is(err, store.ErrCopiedLog) || errors.As(err, new(*lineage.OldCopyError))
}

// requestReplacement asks the placement driver to replace this store, whose directory is unusable. It returns the
// error with which the process exits.
func (n *Node) requestReplacement(ctx context.Context, cause error) error {
	if err := n.dir.checkMovable(); err != nil {
		return fmt.Errorf("%w; the store was not replaced: %w; keep its files, which may hold the only copy of acknowledged writes; "+
			"if its shards work without it, start it on another data directory (docs/operations/disasters.md)", cause, err)
	}
	n.setPhase("asking the placement driver to replace this store: " + cause.Error())
	n.config.Log.Error("the data directory is unusable; asking the placement driver to replace this store", "cause", cause)
	if err := n.awaitRemoval(ctx, cause); err != nil {
		return fmt.Errorf("%w; the store was not replaced: %w; it asks again at each start, so keep its files, and see miructl cluster health "+
			"(docs/operations/disasters.md)", cause, err)
	}
	if err := n.dir.beginSetAside(); err != nil {
		return fmt.Errorf("%w; record that the store is replaced: %w", cause, err)
	}
	return fmt.Errorf("%w; its shards work without it: start it again, and it joins as a new store with these files set aside", cause)
}

// awaitRemoval returns nil once the placement driver has removed this store.
func (n *Node) awaitRemoval(ctx context.Context, cause error) error {
	owner, err := n.dir.owner()
	if err != nil {
		return fmt.Errorf("its ID is unknown: %w", err)
	}
	if err := n.dir.writeOwner(owner); err != nil {
		return fmt.Errorf("its disk takes no writes: %w", err)
	}
	n.pd.Bind(ident.ClusterID(owner.Cluster))
	req := &pdpb.ReplaceStoreRequest{Store: owner.Store, DirectoryId: owner.Directory, Addr: n.Addr(), Nonce: rand.Uint64(), Cause: cause.Error()}
	req.Cause = strings.ToValidUTF8(req.Cause, "?") // RocksDB's errors can contain damaged bytes
	ctx, cancel := context.WithTimeout(ctx, replaceTimeout)
	defer cancel()
	var obstacle error
	for {
		resp, err := n.pd.ReplaceStore(ctx, req)
		switch {
		case client.Refused(err):
			return err
		case err != nil:
			return cmp.Or(obstacle, err)
		case resp.Obstacle == "":
			return nil
		}
		obstacle = errors.New(resp.Obstacle)
		select {
		case <-ctx.Done():
			return obstacle
		case <-time.After(replaceInterval):
		}
	}
}

// predecessor returns the identity of the store that was last replaced in this data directory, or zero if that is
// unknown.
func (n *Node) predecessor() dirOwner {
	all, _ := n.dir.setAside()
	if len(all) == 0 {
		return dirOwner{}
	}
	owner, _ := all[len(all)-1].owner()
	return owner
}

// prepareDir creates the data directory. If the directory's previous store is being replaced, prepareDir moves that
// store's remaining files to a subdirectory. It runs before the engine is opened.
func (n *Node) prepareDir() error {
	if err := os.MkdirAll(n.config.DataDir, 0o750); err != nil {
		return fmt.Errorf("make the data directory: %w", err)
	}
	if err := n.dir.emptyTrash(); err != nil {
		n.config.Log.Warn("cannot finish deleting the files of a replaced store; delete them by hand", "cause", err)
	}
	if n.dir.settingAside() {
		logDir := func(o dirOwner) string {
			return logPlaces{config: &n.config, cluster: ident.ClusterID(o.Cluster), store: ident.StoreID(o.Store)}.dir(false)
		}
		if err := n.dir.completeSetAside(logDir, n.config.Log); err != nil {
			return fmt.Errorf("set the files of the replaced store aside: %w; check the disk, and start again", err)
		}
		n.config.Log.Warn("joining as a new store; the old files are set aside in the data directory", "replaced", n.predecessor().Store)
	}
	return n.dir.forgetOwnerIfEmptied()
}

// checkOwner detects a database that has lost the store's identity. A separate file holds a copy of that identity.
// checkOwner fails if the file has a store ID but the database has none. Otherwise it brings the file up to date.
func (n *Node) checkOwner() error {
	id := n.local.Identity
	owner := dirOwner{Cluster: id.Cluster, Store: id.Store, Directory: id.DirectoryId}
	recorded, _ := n.dir.owner() // if the file is damaged, it is written again below
	if owner.Store == 0 && recorded.Store != 0 {
		return fmt.Errorf("%w: it has lost the records of store %d", engine.ErrUnusable, recorded.Store)
	}
	if owner.Store == 0 || owner == recorded {
		return nil
	}
	if err := n.dir.writeOwner(owner); err != nil {
		n.config.Log.Warn("cannot record the store's ID beside its database; check the disk", "cause", err)
	}
	return nil
}
