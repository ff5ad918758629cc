package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
)

const (
	// CPU time and memory are reported by kind of process, such as "router". followerKind is the kind for the process
	// that runs `miructl backup follow`.
	followerKind = "follower"
	// loadTimeout bounds each of three waits: for a full backup to finish, for a standby cluster to restore that
	// backup, and for the standby to catch up.
	loadTimeout = time.Hour
)

// follower is a backup process, which runs `miructl backup follow`. The process is stopped together with its cluster.
type follower struct {
	usage.Process
	location string
}

// follow starts a continuous backup, and waits until its initial full backup is complete.
func (r *run) follow(ctx context.Context, c *cluster.Cluster) (f follower, err error) {
	if f.location, err = os.MkdirTemp(r.dir, ""); err != nil {
		return f, err
	}
	if f.Process, err = c.StartMiructl(followerKind, r.BinDir, "backup", "follow", f.location, "--every="+r.Every.String()); err != nil {
		return f, err
	}
	// Wait until the first full backup ("base") is complete, by looking for its manifest file. Asking the placement
	// driver would be slower: the driver hears nothing of the full backup until the backup process next reports its
	// status.
	return f, c.Await(ctx, loadTimeout, func(context.Context) error {
		bases, err := filepath.Glob(filepath.Join(f.location, "term-*", "base-*", "manifest.json"))
		if err == nil && len(bases) == 0 {
			return errors.New("the first base is not complete")
		}
		return err
	})
}

// watchReports polls the status of the continuous backup until the callback returns true. It fails if the chain of
// incremental backups breaks. A broken chain forces a new full backup, which would distort the measurement.
func watchReports(ctx context.Context, c *cluster.Cluster, done func(*pdpb.BackupStatus) bool) error {
	pd, err := c.OpenPD()
	if err != nil {
		return err
	}
	defer pd.Close()
	var failure string
	err = c.Await(ctx, loadTimeout, func(ctx context.Context) error {
		status, err := pd.ClusterStatus(ctx)
		if err != nil {
			return err
		}
		if len(status.Backups) == 0 {
			return errors.New("miructl has not reported")
		}
		b := status.Backups[0]
		failure = b.BrokenBy
		if failure == "" && !done(b) {
			return fmt.Errorf("miructl has reported %v", b)
		}
		return nil
	})
	if failure != "" {
		return fmt.Errorf("the chain has ended: %s", failure)
	}
	return err
}
