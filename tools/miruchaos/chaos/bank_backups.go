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

// backupEvery leaves time for transactions: each backup pauses them.
const backupEvery = 300 * time.Millisecond

// A backup of so few accounts would get them all in the first page of each shard, at nearly one
// moment even without a cut. Padding behind each account and a low rate spread them over time.
const (
	paddingBytes = 64 << 10
	backupRate   = "--rate=2MiB"
)

func (c *cluster) padAccounts(ctx context.Context) error {
	for _, account := range transferAccounts {
		// The tag puts it into the account's shard.
		if err := c.put(ctx, account+"/{"+account+"}", make([]byte, paddingBytes)); err != nil {
			return err
		}
	}
	return nil
}

// backupGroup takes one backup of one moment after another, through the routers in turn. During a
// fault they may fail.
type backupGroup struct {
	cancel context.CancelFunc
	done   chan struct{}

	mu      sync.Mutex
	dirs    []string // of those that succeeded
	failure error    // the latest
}

func startBackups(ctx context.Context, c *cluster) *backupGroup {
	g := &backupGroup{done: make(chan struct{}), failure: errors.New("none has ended")}
	ctx, g.cancel = context.WithCancel(ctx)
	round := c.round
	go func() {
		defer close(g.done)
		for n := 0; ctx.Err() == nil; n++ {
			dir := filepath.Join(c.dir, fmt.Sprintf("backup-%d-%d", round, n))
			g.note(dir, c.miructl(ctx, c.routers[n%len(c.routers)], "backup", "create", "--cut=require", backupRate, dir))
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
	g.dirs = append(g.dirs, dir)
}

// succeeded returns a check that a backup has succeeded since this call.
func (g *backupGroup) succeeded() func(context.Context) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	before := len(g.dirs)
	return func(context.Context) error {
		g.mu.Lock()
		defer g.mu.Unlock()
		if len(g.dirs) == before {
			return g.failure
		}
		return nil
	}
}

// stop kills a running backup, which the cluster must survive. It may be called again.
func (g *backupGroup) stop() {
	g.cancel()
	<-g.done
}

// restore replaces all keys by those of a backup, and returns the balances.
func (c *cluster) restore(ctx context.Context, dir string) ([]int64, error) {
	if _, err := c.kv.DeleteFrom(ctx, []byte{0}, nil); err != nil {
		return nil, err
	}
	if err := c.miructl(ctx, c.router, "backup", "restore", "--settings=false", dir); err != nil {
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

func (c *cluster) miructl(ctx context.Context, router *process, args ...string) error {
	cmd := exec.CommandContext(ctx, filepath.Join(c.config.BinDir, "miructl"), append(args, "--endpoints="+router.addr)...)
	cmd.Env = []string{"HOME=" + c.dir} // the user's profile and variables are for other clusters
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("miructl %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return nil
}
