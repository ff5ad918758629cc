package etcd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.uber.org/zap/zapcore"

	"github.com/miruvor/miruvor/internal/disk/durable"
)

// errOutdated means that this member lacks log entries that it has acknowledged. It may have forgotten votes too, so
// it needs a new member ID (R89).
var errOutdated = errors.New("this placement driver's directory is an old copy, or has lost writes")

// panicHook turns Raft's panic about an outdated log into a failure of the member, and marks the directory for the
// next start. No check before the start could replace it: only etcd's leader knows what a member has acknowledged,
// and no call returns that.
type panicHook struct {
	mark   string
	failed chan<- error // has room for one error
}

// OnWrite implements zapcore.CheckWriteHook.
func (h panicHook) OnWrite(e *zapcore.CheckedEntry, _ []zapcore.Field) {
	if !strings.HasPrefix(e.Message, "tocommit(") {
		panic(e.Message)
	}
	if err := durable.WriteFile(h.mark, nil, 0o600); err != nil {
		h.failed <- fmt.Errorf("%w, and cannot be marked (%w): start the driver with an empty directory", errOutdated, err)
	} else {
		h.failed <- fmt.Errorf("%w: start the driver again, and it joins the others as a new member", errOutdated)
	}
	// Raft must not go on. etcd cannot be closed without Raft's goroutine, so the process has to exit.
	runtime.Goexit()
}

// outdatedMark lies among etcd's files, so that one rename sets both aside.
func (c Config) outdatedMark() string { return filepath.Join(datadir.ToMemberDir(c.Dir), "outdated") }

// setOutdatedAside gives up the files that [panicHook] has marked. It first waits until the others have a quorum
// without this member, because the files could otherwise be the last ones left.
func (c Config) setOutdatedAside(ctx context.Context) error {
	if _, err := os.Stat(c.outdatedMark()); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	listed, err := c.members()
	if err != nil {
		return err
	}
	switch alone, err := c.dropsOthers(); {
	case err != nil:
		return err
	case alone:
		return errors.Join(os.Remove(c.outdatedMark()), durable.SyncDir(datadir.ToMemberDir(c.Dir)))
	case c.bootstrapsAlone(listed):
		return fmt.Errorf("%w: list the other drivers in --initial-cluster and leave out --alone, so that it joins them as a new member", errOutdated)
	}
	err = c.await(ctx, func() error {
		if c.serves(ctx, c.Join) {
			return nil
		}
		if _, err := c.findServing(ctx, c.askPeers(ctx, listed)); err != nil {
			return fmt.Errorf("%w, and %w", errOutdated, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	c.Log.Warn("joining the other placement drivers as a new member", "cause", errOutdated, "former_files", filepath.Join(c.Dir, formerName))
	return c.setAside()
}
