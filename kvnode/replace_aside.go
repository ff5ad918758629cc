package kvnode

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// The placement driver decides whether the old directory of a replaced store may be deleted. If it must be kept, the
// store writes the reason to the file keptName in that directory.
//
// The file makes the decision final. If asked again, the driver might have forgotten the reason, and might allow the
// deletion.
const keptName = "KEPT"

// asideDirs manages the subdirectories that hold the files of earlier stores, which this store has replaced. It keeps
// asking the placement driver about each subdirectory until the driver decides whether to delete or keep it (R66). A
// subdirectory that is kept is read or deleted only at an administrator's request.
type asideDirs struct {
	dir     dataDir
	cluster uint64
	log     *slog.Logger
	ask     func(context.Context, *pdpb.CheckRebuiltRequest) (*pdpb.CheckRebuiltResponse, error)

	// This field lists the directories of replaced stores that are kept for an administrator to inspect. It is atomic
	// so that heartbeats need not wait for the mutex a.files, which is held during disk I/O.
	kept atomic.Pointer[[]*pdpb.KeptCopy]
	// files is locked while the directory of a replaced store is read or changed.
	files  sync.Mutex
	reader asideReader
}

// openAsideDirs sets up n.aside. It reads the list of those directories before it returns, because the first heartbeat
// needs the list. Call startMonitor before openAsideDirs.
func (n *Node) openAsideDirs() {
	n.aside = &asideDirs{dir: n.dir, cluster: n.local.Identity.Cluster, log: n.config.Log}
	n.aside.reader.openEngine = func(dir string) (engine.Engine, error) { return n.config.OpenEngine(dir, nil) }
	n.aside.ask = func(ctx context.Context, req *pdpb.CheckRebuiltRequest) (*pdpb.CheckRebuiltResponse, error) {
		req.Holder = n.local.Identity.Store
		if reserve := n.monitor.disk.reserve; reserve != nil {
			req.ReserveBytes = reserve().Resume()
		}
		ctx, cancel := context.WithTimeout(ctx, replaceTimeout)
		defer cancel()
		return n.pd.CheckRebuilt(ctx, req)
	}
	n.aside.refresh()
}

// run keeps asking the placement driver whether the old directories of replaced stores may be deleted. It returns
// when ctx ends or no such directory is left.
func (a *asideDirs) run(ctx context.Context) {
	defer a.closeReader(0)
	for a.runOnce(ctx) {
		select {
		case <-ctx.Done():
			return
		case <-time.After(rebuiltInterval):
		}
	}
}

// runOnce asks the placement driver about each old directory of a replaced store. Depending on the answer, it deletes
// the directory or marks it as kept. It skips directories that are already marked. It returns false once no old
// directory is left.
func (a *asideDirs) runOnce(ctx context.Context) bool {
	a.closeReader(exportIdleTimeout)
	all, err := a.dir.setAside()
	for _, dir := range all {
		if _, err := os.Stat(dir.path(keptName)); !os.IsNotExist(err) {
			continue
		}
		if err := a.follow(dir, a.judge(ctx, dir)); err != nil {
			a.log.Warn("cannot change the files of a replaced store; check the disk", "files", string(dir), "cause", err)
		}
	}
	// Update the list of kept directories even if the loop changed nothing. An administrator may have moved a
	// directory away.
	a.refresh()
	return len(all) > 0 || err != nil
}

// judge asks the placement driver whether the old directory of a replaced store may be deleted. It returns nil if the
// driver does not answer.
func (a *asideDirs) judge(ctx context.Context, dir dataDir) *pdpb.CheckRebuiltResponse {
	owner, err := dir.owner()
	if err != nil || owner.Cluster != a.cluster {
		return &pdpb.CheckRebuiltResponse{KeepReason: "it belongs to no known store of this cluster"}
	}
	verdict, _ := a.ask(ctx, &pdpb.CheckRebuiltRequest{Store: owner.Store, Summary: dir.summary()})
	return verdict
}

func (a *asideDirs) follow(dir dataDir, verdict *pdpb.CheckRebuiltResponse) error {
	a.files.Lock()
	defer a.files.Unlock()
	switch {
	case verdict.GetKeepReason() != "":
		a.log.Error("keeping the files of a replaced store for an administrator; see miructl kept ls", "files", string(dir), "why", verdict.KeepReason)
		return durable.WriteFile(dir.path(keptName), []byte(verdict.KeepReason+"\n"), 0o600)
	case verdict.GetDeleteReason() != "":
		a.log.Info("deleting the files of a replaced store, whose writes the other stores hold", "files", string(dir), "why", verdict.DeleteReason)
		return a.dir.deleteSetAside(dir)
	}
	return nil
}

// refresh updates a.kept. It measures the size of each directory only once.
func (a *asideDirs) refresh() {
	a.files.Lock()
	defer a.files.Unlock()
	all, err := a.dir.setAside()
	if err != nil {
		return // keep the previous list
	}
	var kept []*pdpb.KeptCopy
	for _, dir := range all {
		c := a.find(dir.name())
		if c == nil {
			c = dir.keptCopy()
		}
		if c != nil {
			kept = append(kept, c)
		}
	}
	a.kept.Store(&kept)
}

// keptCopy describes the directory of a replaced store, if a marker file says that the directory must be kept for an
// administrator. Otherwise it returns nil.
func (d dataDir) keptCopy() *pdpb.KeptCopy {
	mark, err := os.Stat(d.path(keptName))
	if err != nil {
		return nil
	}
	text, _ := os.ReadFile(d.path(keptName))
	reason := strings.ToValidUTF8(strings.TrimSpace(string(text[:min(len(text), maxReasonBytes)])), "?")
	return &pdpb.KeptCopy{
		Name: d.name(), Directory: strings.ToValidUTF8(string(d), "?"), Bytes: d.sizeBytes(), SinceMs: mark.ModTime().UnixMilli(),
		Reason: cmp.Or(reason, "it is marked as kept"), Shards: slices.Sorted(maps.Keys(d.summary().GetGenerations())),
	}
}

// List describes the directories that are kept for an administrator to inspect. List implements kept.Source.
func (a *asideDirs) List() []*pdpb.KeptCopy {
	if kept := a.kept.Load(); kept != nil {
		return *kept
	}
	return nil
}

func (a *asideDirs) find(name string) *pdpb.KeptCopy {
	for _, c := range a.List() {
		if c.Name == name {
			return c
		}
	}
	return nil
}

// Read calls the given function with views of the data in the named directory of a replaced store. It implements
// kept.Source.
func (a *asideDirs) Read(name string, read func([]engine.View) error) error {
	return a.withKept(name, func(dir dataDir) error { return a.reader.read(dir, read) })
}

// Discard deletes the named directory of a replaced store, at an administrator's request. It implements kept.Source.
func (a *asideDirs) Discard(name string) error {
	defer a.refresh()
	return a.withKept(name, func(dir dataDir) error {
		a.reader.close()
		a.log.Warn("an administrator discards the files of a replaced store", "files", string(dir))
		return a.dir.deleteSetAside(dir)
	})
}

func (a *asideDirs) withKept(name string, use func(dataDir) error) error {
	a.files.Lock()
	defer a.files.Unlock()
	if a.find(name) == nil {
		return fmt.Errorf("this store keeps no directory %q; see miructl kept ls", name)
	}
	return use(dataDir(a.dir.path(name)))
}

func (a *asideDirs) closeReader(idle time.Duration) {
	a.files.Lock()
	defer a.files.Unlock()
	if time.Since(a.reader.usedAt) >= idle {
		a.reader.close()
	}
}
