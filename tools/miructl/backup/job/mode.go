package job

import (
	"context"
	"errors"
	"fmt"
	"time"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

const (
	// modeReportTimeout applies after a command has changed the cluster's mode, for example to read-only. It is how
	// long the command waits for a router to report the new mode to the placement driver. Each router reports several
	// times within this period.
	modeReportTimeout = 5 * time.Second
	modeReportPoll    = 100 * time.Millisecond
)

var modeNames = map[kvpb.ModeKind]string{
	kvpb.ModeKind_MODE_KIND_READ_WRITE: pdpb.ModeReadWrite,
	kvpb.ModeKind_MODE_KIND_READ_ONLY:  pdpb.ModeReadOnly,
	kvpb.ModeKind_MODE_KIND_STANDBY:    pdpb.ModeStandby,
}

// Mode is one run of `miructl cluster mode`.
type Mode struct {
	Cluster  *admin.Cluster
	Terminal admin.Terminal
	// Shortfalls collects warnings that the backup may lack some data. HandOver adds them while it prepares a switch
	// to a standby cluster.
	Shortfalls *exit.Shortfalls
}

// ModeStatus says whether a cluster accepts writes.
type ModeStatus struct {
	backup.ClusterMode
	// Names has a readable name, such as "read-only", for each mode in ClusterMode.Kinds.
	Names []string
}

// Run changes the cluster's mode to pdpb.ModeReadOnly or pdpb.ModeReadWrite, and returns the mode that the shards
// then have. With an empty mode it changes nothing.
func (m *Mode) Run(ctx context.Context, mode string) (status ModeStatus, err error) {
	err = m.Cluster.WithKV(ctx, func(ctx context.Context, kv *client.Client) (err error) {
		switch mode {
		case pdpb.ModeReadOnly:
			err = changeMode(ctx, kv, kvpb.ModeKind_MODE_KIND_READ_ONLY)
		case pdpb.ModeReadWrite:
			err = changeMode(ctx, kv, kvpb.ModeKind_MODE_KIND_READ_WRITE)
		}
		if err != nil {
			return err
		}
		status.ClusterMode, err = backup.ReadMode(ctx, kv)
		return exit.AfterEffect(err, mode != "")
	})
	if err != nil {
		return status, standbyError(err)
	}
	for _, kind := range status.Kinds {
		status.Names = append(status.Names, modeNames[kind])
	}
	if len(status.Names) == 1 {
		awaitReportedMode(ctx, m.Cluster, m.Terminal, status.Names[0])
	}
	return status, nil
}

// HandOver prepares a planned switch to a standby. It makes the cluster read-only, and waits until the continuous
// backup at a location has all writes. It returns the incremental backup that has the last of these writes.
func (m *Mode) HandOver(ctx context.Context, at backup.Location) (last *backup.Delta, err error) {
	err = m.Cluster.WithKV(ctx, func(ctx context.Context, kv *client.Client) error {
		last, err = m.handOver(ctx, kv, at)
		return err
	})
	return last, standbyError(err)
}

// handOver makes the cluster read-only, and waits until the continuous backup has all writes. It first checks that
// the location holds this cluster's backup, so that a mistyped location does not stop the writes.
func (m *Mode) handOver(ctx context.Context, kv *client.Client, at backup.Location) (*backup.Delta, error) {
	cluster, _, err := m.Cluster.FindRouters(ctx)
	if err != nil {
		return nil, err
	}
	newest, err := backup.NewestDelta(ctx, at, cluster.String())
	if err != nil {
		return nil, err
	}
	if err := changeMode(ctx, kv, kvpb.ModeKind_MODE_KIND_READ_ONLY); err != nil {
		return nil, err
	}
	m.Terminal.Notef("the cluster is read-only; waiting for miructl backup follow, whose last delta is %v old",
		time.Since(newest.Time).Round(time.Second))
	revision, err := m.Cluster.AccessRevision(ctx)
	// If the placement drivers do not answer, record a warning and continue. The user may be switching to the standby
	// cluster precisely because the drivers are down.
	if err != nil {
		m.Shortfalls.Addf("the last changes of users and namespaces may be missing: %v", err)
	}
	last, err := backup.AwaitDelta(ctx, kv, at, newest, revision)
	if err != nil {
		return nil, exit.PartlyDone(fmt.Errorf("%w\nThe cluster stays read-only: run the command again, or miructl cluster mode read-write.", err))
	}
	awaitReportedMode(ctx, m.Cluster, m.Terminal, pdpb.ModeReadOnly)
	if err := checkExcluded(ctx, m.Cluster, last.Excluded, func(message string) { m.Shortfalls.Addf("%s", message) }); err != nil {
		m.Shortfalls.Addf("cannot check that the excluded namespaces are caches: %v", err)
	}
	return last, nil
}

func changeMode(ctx context.Context, kv *client.Client, kind kvpb.ModeKind) error {
	err := backup.ChangeMode(ctx, kv, kind)
	if errors.Is(err, backup.ErrPartlyChanged) {
		return exit.Uncertain(fmt.Errorf("%w\nRun the command again.", err))
	}
	return err
}

// awaitReportedMode waits until a router has reported the cluster's new mode to the placement driver. Only then does
// `cluster health` show the mode. If the wait fails, the function merely warns, because the shards enforce the mode
// anyway.
func awaitReportedMode(ctx context.Context, c *admin.Cluster, terminal admin.Terminal, mode string) {
	ctx, cancel := context.WithTimeout(ctx, modeReportTimeout)
	defer cancel()
	err := c.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		for poll := time.Tick(modeReportPoll); ; <-poll {
			status, err := pd.ClusterStatus(ctx)
			if err != nil || status.Mode == mode || status.Mode == "" {
				return err
			}
		}
	})
	if err != nil {
		terminal.Warnf("cluster health may not show the mode %s yet: run miructl cluster mode when a placement driver runs", mode)
	}
}
