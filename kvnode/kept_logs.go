package kvnode

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// unreadableLogs presents the files of a replaced store's Raft log that could not be copied as kept copies. They lie in
// --raft-log-dir, and appear only during a start. It implements kept.Source.
type unreadableLogs struct {
	logDir string

	refreshing sync.Mutex // keeps an older list from replacing a newer one
	list       atomic.Pointer[[]*pdpb.KeptCopy]
}

// run notices the files that an administrator moves away, until none is left or ctx ends.
func (u *unreadableLogs) run(ctx context.Context) {
	for err := u.refresh(); err != nil || len(u.List()) > 0; err = u.refresh() {
		select {
		case <-ctx.Done():
			return
		case <-time.After(rebuiltInterval):
		}
	}
}

func (u *unreadableLogs) refresh() error {
	u.refreshing.Lock()
	defer u.refreshing.Unlock()
	dirs, err := segment.UnreadableDirs(u.logDir)
	if ignoreMissing(err) != nil {
		return err
	}
	var list []*pdpb.KeptCopy
	for _, dir := range dirs {
		path := strings.ToValidUTF8(dir, "?")
		c := &pdpb.KeptCopy{
			Name: filepath.Base(path), Directory: path, Bytes: dataDir(dir).sizeBytes(), UnreadableLog: true,
			Reason: "it holds a file of a replaced store's Raft log that the disk could not read",
		}
		if info, err := os.Stat(dir); err == nil {
			c.SinceMs = info.ModTime().UnixMilli()
		}
		list = append(list, c)
	}
	u.list.Store(&list)
	return nil
}

// List returns the result of the last refresh.
func (u *unreadableLogs) List() []*pdpb.KeptCopy {
	if list := u.list.Load(); list != nil {
		return *list
	}
	return nil
}

// Read always fails, because a part of a log has no keys.
func (u *unreadableLogs) Read(name string, _ func([]engine.View) error) error {
	return fmt.Errorf("%s is a part of a Raft log, and has no keys to back up: to save the file, move it out of %s", name, u.logDir)
}

// Discard deletes the named directory.
func (u *unreadableLogs) Discard(name string) error {
	return errors.Join(os.RemoveAll(filepath.Join(u.logDir, name)), durable.SyncDir(u.logDir), u.refresh())
}
