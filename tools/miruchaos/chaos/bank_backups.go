package chaos

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// backupEvery is the pause between backups. It lets transactions make progress, because each backup briefly blocks
// them.
const backupEvery = 300 * time.Millisecond

// These constants slow a backup down. The test stores paddingBytes of filler after each account, and limits the
// backup to backupRate. A fast backup would read all accounts at nearly the same moment, and so would look consistent
// even without a snapshot.
const (
	paddingBytes = 64 << 10
	backupRate   = "--rate=2MiB"
)

func (c *cluster) padAccounts(ctx context.Context) error {
	for _, account := range transferAccounts {
		// Use the account's key as the hash tag, so that the padding key is in the same shard as the account.
		if err := c.put(ctx, account+"/{"+account+"}", make([]byte, paddingBytes)); err != nil {
			return err
		}
	}
	return nil
}

// This interface runs the backups during the test of one fault. One implementation takes several separate backups,
// and the other runs a continuous backup.
type backups interface {
	// "succeeded" returns a check for the caller to poll. The check returns nil once at least one more backup has
	// completed.
	succeeded() func(context.Context) error
	// stop ends the backups, and kills any that is running. The cluster must survive that. Calling stop more than
	// once is safe.
	stop()
	// restores lists the backups to restore and check. Call stop first.
	restores(ctx context.Context) ([]restore, error)
}

// restore names a state to restore: a backup's directory and, for a continuous backup, a point in time.
type restore struct{ dir, at string }

// backupGroup takes consistent backups one after another, through the routers in turn. A backup may fail during a fault.
type backupGroup struct {
	cancel context.CancelFunc
	done   chan struct{}

	mu      sync.Mutex
	made    []restore
	failure error // the error of the latest failed backup
}

func startBackups(ctx context.Context, c *cluster) backups {
	if c.round%followEvery == 0 {
		return startFollower(ctx, c)
	}
	g := &backupGroup{done: make(chan struct{}), failure: errors.New("none has ended")}
	ctx, g.cancel = context.WithCancel(ctx)
	round := c.round
	go func() {
		defer close(g.done)
		for n := 0; ctx.Err() == nil; n++ {
			dir := filepath.Join(c.dir, fmt.Sprintf("backup-%d-%d", round, n))
			_, err := c.miructl(ctx, c.routers[n%len(c.routers)], "backup", "create", "--cut=require", backupRate, dir)
			g.note(dir, err)
			select {
			case <-time.After(backupEvery):
			case <-ctx.Done():
			}
		}
	}()
	return g
}

func (g *backupGroup) note(dir string, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err != nil {
		g.failure = err
		return
	}
	g.made = append(g.made, restore{dir, "latest"})
}

func (g *backupGroup) succeeded() func(context.Context) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	before := len(g.made)
	return func(context.Context) error {
		g.mu.Lock()
		defer g.mu.Unlock()
		if len(g.made) == before {
			return g.failure
		}
		return nil
	}
}

func (g *backupGroup) restores(context.Context) ([]restore, error) { return g.made, nil }

func (g *backupGroup) stop() {
	g.cancel()
	<-g.done
}

// restore replaces all keys by those of a backup, and returns the accounts' balances. It passes --allow-incomplete,
// because the requested time may lie in a period that a continuous backup has missed.
func (c *cluster) restore(ctx context.Context, from restore) ([]int64, error) {
	if err := c.prepareRestore(ctx); err != nil {
		return nil, err
	}
	if _, err := c.miructl(ctx, c.router, "backup", "restore", "--settings=false", "--allow-incomplete", "--at="+from.at, from.dir); err != nil {
		return nil, err
	}
	balances := make([]int64, len(allAccounts))
	for i, account := range allAccounts {
		var err error
		if balances[i], err = c.balance(ctx, account); err != nil {
			return nil, err
		}
	}
	return balances, nil
}

// prepareRestore empties the cluster. Only the removal of its namespace deletes the etcd of the previous restore.
func (c *cluster) prepareRestore(ctx context.Context) error {
	if c.hasRestoredEtcd {
		if _, err := c.miructl(ctx, c.router, "namespace", "rm", etcdNamespace, "--yes"); err != nil {
			return err
		}
	}
	c.hasRestoredEtcd = c.config.etcd
	_, err := c.kv.DeleteFrom(ctx, []byte{0}, nil)
	return err
}

func (c *cluster) miructl(ctx context.Context, router *process, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, filepath.Join(c.config.BinDir, "miructl"), append(args, "--endpoints="+router.addr)...)
	// Hide the user's own miructl profile and environment variables, which may point to another cluster.
	cmd.Env = []string{"HOME=" + c.dir, "TMPDIR=" + c.dir}
	out, err := cmd.CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("miructl %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return out, nil
}
