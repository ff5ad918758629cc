package chaos

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"time"
)

const (
	// followEvery makes one round in so many run a continuous backup instead of single ones.
	followEvery = 3
	// The first follower of a round is killed after firstFollowerTime, which is about when the fault begins.
	firstFollowerTime = 600 * time.Millisecond
	// restoredTimes of each chain are checked.
	restoredTimes = 4
)

// follower runs backup follow, kills it once, and starts it again whenever it ends.
type follower struct {
	cluster *cluster
	dir     string
	cancel  context.CancelFunc
	done    chan struct{}
}

func startFollower(ctx context.Context, c *cluster) *follower {
	f := &follower{cluster: c, dir: filepath.Join(c.dir, fmt.Sprint("continuous-", c.round)), done: make(chan struct{})}
	ctx, f.cancel = context.WithCancel(ctx)
	go func() {
		defer close(f.done)
		for n, limit := 0, firstFollowerTime; ctx.Err() == nil; n, limit = n+1, time.Hour {
			running, kill := context.WithTimeout(ctx, limit)
			_, _ = c.miructl(running, c.routers[n%len(c.routers)], "backup", "follow", "--every=150ms", f.dir) // succeeded shows a lasting failure
			kill()
			select {
			case <-time.After(backupEvery):
			case <-ctx.Done():
			}
		}
	}()
	return f
}

// chain is a part of the output of backup ls.
type chain struct{ From, To time.Time }

func (f *follower) chains(ctx context.Context) ([]chain, error) {
	out, err := f.cluster.miructl(ctx, f.cluster.router, "backup", "ls", "--verify", "--output=json", f.dir)
	if err != nil {
		return nil, err
	}
	var listed struct{ Chains []chain }
	err = json.Unmarshal(out, &listed)
	return listed.Chains, err
}

func (f *follower) succeeded() func(context.Context) error {
	called := time.Now()
	return func(ctx context.Context) error {
		chains, err := f.chains(ctx)
		if err == nil && !chains[len(chains)-1].To.After(called) {
			return fmt.Errorf("the continuous backup restores only %v", chains)
		}
		return err
	}
}

func (f *follower) stop() {
	f.cancel()
	<-f.done
}

func (f *follower) restores(ctx context.Context) (all []restore, _ error) {
	chains, err := f.chains(ctx)
	for _, c := range chains {
		step := c.To.Sub(c.From) / (restoredTimes - 1)
		for i, at := 0, c.To; i < restoredTimes && !c.From.IsZero(); i, at = i+1, at.Add(-step) {
			all = append(all, restore{f.dir, at.Format(time.RFC3339Nano)})
		}
	}
	return all, err
}
