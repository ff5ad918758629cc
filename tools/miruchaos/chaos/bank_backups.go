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

// backupEvery is the pause between backups. It leaves time for transactions, which each backup holds up.
const backupEvery = 300 * time.Millisecond

// The bank has few accounts. A backup would read them all at nearly the same moment, and so would look consistent
// even without a snapshot. A padding key after each account and a low rate limit spread its reads over time.
const (
	paddingBytes = 64 << 10
	backupRate   = "--rate=2MiB"
)

func (c *cluster) padAccounts(ctx context.Context) error {
	for _, account := range transferAccounts {
		// The tag puts the padding key into the account's shard.
		if err := c.put(ctx, account+"/{"+account+"}", make([]byte, paddingBytes)); err != nil {
			return err
		}
	}
	return nil
}

// backups takes the backups of one round: either several separate backups, or one continuous backup.
type backups interface {
	// succeeded returns a check that a backup has succeeded since this call.
	succeeded() func(context.Context) error
	// stop kills a running backup, which the cluster must survive. It may be called again.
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

// restore replaces all keys by those of a backup, and returns the balances. It also accepts a time that falls
// into a gap of a continuous backup.
func (c *cluster) restore(ctx context.Context, from restore) ([]int64, error) {
	if _, err := c.kv.DeleteFrom(ctx, []byte{0}, nil); err != nil {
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

func (c *cluster) miructl(ctx context.Context, router *process, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, filepath.Join(c.config.BinDir, "miructl"), append(args, "--endpoints="+router.addr)...)
	cmd.Env = []string{"HOME=" + c.dir, "TMPDIR=" + c.dir} // the user's profile and variables are for other clusters
	out, err := cmd.CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("miructl %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return out, nil
}
