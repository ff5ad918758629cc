package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// startBackup starts the continuous backup, and waits for its initial full backup. The same backup process must last
// for the whole run.
func (e *endurance) startBackup(ctx context.Context) error {
	c := e.cluster
	e.backup = &process{name: "backup", home: e.backupDir, spec: proc.Spec{
		Name: "backup", Path: "/usr/bin/env", Log: filepath.Join(c.dir, "backup.log"),
		Args: []string{
			// Hide the user's own miructl profile and environment variables, which may point to another cluster.
			"-i", "HOME=" + c.dir, "TMPDIR=" + c.dir,
			filepath.Join(c.config.BinDir, "miructl"), "backup", "follow", e.backupDir,
			fmt.Sprint("--every=", e.scale.deltaEvery), "--endpoints=" + c.router.addr,
		},
	}}
	if err := e.startProcess(e.backup); err != nil {
		return err
	}
	return e.awaitBackup(ctx)
}

// awaitBackup waits until the continuous backup contains all writes made before this call.
func (e *endurance) awaitBackup(ctx context.Context) error {
	nowMs := uint64(time.Now().Add(cutMargin).UnixMilli())
	return e.expect(ctx, "the backup does not reach the present", func(ctx context.Context) error {
		if how := e.backup.ended(); how != "" {
			return launch.Fatal(errors.New(how))
		}
		status, err := e.pd.ClusterStatus(ctx)
		if err != nil {
			return err
		}
		if len(status.Backups) == 0 {
			return errors.New("the backup has not reported")
		}
		switch b := status.Backups[0]; {
		case b.BrokenBy != "":
			return launch.Fatal(errors.New("its chain has ended: " + b.BrokenBy))
		case b.Error != "":
			return errors.New(b.Error)
		case b.LacksBase:
			return errors.New("the base is incomplete")
		case b.NewestMs < nowMs:
			return errors.New("the newest delta is too old")
		}
		return nil
	})
}

// replaceCluster waits until the continuous backup has all writes. It then deletes the cluster, and starts an empty
// cluster of one store to restore into.
func (e *endurance) replaceCluster(ctx context.Context) error {
	if err := e.awaitBackup(ctx); err != nil {
		return err
	}
	config := e.cluster.config
	config.Stores = 1
	config.logRoot = filepath.Join(e.logRoot, "restore")
	e.stopCluster()
	e.report.figure("size of the backup, with its deltas", humanize.Bytes(diskBytes(e.backupDir)))
	if err := os.Mkdir(config.logRoot, 0o700); err != nil {
		return err
	}
	if err := e.startCluster(ctx, config); err != nil {
		return err
	}
	store := e.cluster.stores[0]
	store.name = "the restored store"
	e.monitor.watch(store)
	return e.expect(ctx, "the new cluster cannot be emptied", func(ctx context.Context) error {
		_, err := e.cluster.kv.DeleteFrom(ctx, []byte{0}, nil)
		return err
	})
}

func (e *endurance) restore(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*e.stepTimeout) // a restore reads the backup twice
	defer cancel()
	_, err := e.cluster.miructl(ctx, e.cluster.router, "backup", "restore", "--settings=false", fmt.Sprint("--patience=", e.stepTimeout), e.backupDir)
	return errors.Join(err, ctx.Err())
}
