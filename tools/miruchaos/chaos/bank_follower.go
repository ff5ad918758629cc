package chaos

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"time"
)

const (
	// For one in followEvery faults, the test runs a continuous backup ("backup follow"). For the other faults it
	// takes separate backups.
	followEvery = 3
	// firstFollowerTime is how long "miructl backup follow" runs before the test kills and restarts it. The fault
	// begins at about the same time.
	firstFollowerTime = 600 * time.Millisecond
	// restoredTimes is how many points in time the test restores and checks from each chain.
	restoredTimes = 4
)

// follower runs `miructl backup follow`, the process of a continuous backup.
type follower struct {
	*service
	cluster *cluster
	dir     string
}

// startFollower starts a continuous backup, to run during one fault of the bank workload. The backup process is
// killed once, and restarted.
func startFollower(ctx context.Context, c *cluster) *follower {
	dir := filepath.Join(c.dir, fmt.Sprint("continuous-", c.round))
	f := &follower{c.startService(ctx, "backup", "follow", "--every=150ms", dir), c, dir}
	time.AfterFunc(firstFollowerTime, f.kill)
	return f
}

// chain describes a full backup and the unbroken series of incremental backups after it, as "miructl backup ls"
// prints them.
type chain struct {
	From, To time.Time
	EndedBy  string `json:"ended_by"`
}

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
		if err == nil && (len(chains) == 0 || !chains[len(chains)-1].To.After(called)) {
			return fmt.Errorf("the continuous backup restores only %v", chains)
		}
		return err
	}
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
