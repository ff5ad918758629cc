package admin

import (
	"context"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/level"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Requirement says how old a cluster may be for a command. miructl is written for clusters at [level.Oldest] or above.
// An older process ignores the fields that it does not know, so it could give a wrong or partial result without an error.
//
// [Cluster.FindPD] and [Cluster.FindRouters] enforce the requirement, and every call begins with one of them. They have two
// sources. Discovery names the release of each router, and needs neither a login nor a placement driver. The cluster's
// status adds the level, but only for a caller who may monitor. Without the status, a cluster passes if its routers support
// the floor: its shards then refuse what their level lacks.
type Requirement int

const (
	// NeedsFloor refuses a cluster below the floor.
	NeedsFloor Requirement = iota
	// NeedsRelease accepts any level, if the leading placement driver and the routers support the floor.
	NeedsRelease
	// NeedsRouters checks only the routers. It is for commands that must not wait for a placement driver, such as a read of a key.
	NeedsRouters
	// NeedsNothing is for commands that show a cluster's state, or help to stop it or to bring it to the floor.
	NeedsNothing
)

// Check fails with [level.ErrBelowFloor] if a cluster with this status is too old.
func (r Requirement) Check(status *pdpb.ClusterStatusResponse) error {
	if err := r.checkRouters(status.GetRouters()); err != nil || r >= NeedsRouters {
		return err
	}
	err := level.CheckPeer("placement driver "+status.GetPdLeader(), level.Of(status.GetLevel().GetNewestLevel()))
	// A cluster gets its level with its first shards.
	if err == nil && r == NeedsFloor && status.GetShardsTotal() > 0 {
		err = level.CheckCluster(level.Of(status.GetLevel().GetLevel()))
	}
	return withBackupAdvice(err)
}

func (r Requirement) checkRouters(routers []*pdpb.RouterReport) error {
	if r == NeedsNothing {
		return nil
	}
	for _, router := range routers {
		if err := level.CheckPeer("router "+router.GrpcAddr, level.Of(router.NewestLevel)); err != nil {
			return withBackupAdvice(err)
		}
	}
	return nil
}

func withBackupAdvice(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w\nUntil then, use the miructl of the cluster's release. Make a backup with it before you stop the cluster.", err)
}

func (c *Cluster) needsStatus() bool { return c.Requires < NeedsRouters && !c.statusChecked.Load() }

// checkStatus enforces c.Requires with the cluster's status. One answer is enough, because a level never falls.
func (c *Cluster) checkStatus(ctx context.Context, pd *pdclient.Client) error {
	if !c.needsStatus() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	status, err := pd.ClusterStatus(ctx)
	switch {
	case pdclient.Refused(err): // The caller may not monitor the cluster. Each further try would be a line in the audit log.
	case err != nil:
		return c.Explain(err)
	default:
		if err := c.Requires.Check(status); err != nil {
			return err
		}
	}
	c.statusChecked.Store(true)
	return nil
}

// checkBeforeKeys enforces c.Requires before a command uses the routers. It waits only briefly for the status, because
// backups and restores must work while no placement driver answers.
func (c *Cluster) checkBeforeKeys(ctx context.Context, routers []*pdpb.RouterReport) error {
	if err := c.Requires.checkRouters(routers); err != nil || !c.needsStatus() || c.statusAwaited.Swap(true) {
		return err
	}
	// Get the credentials before the timeout starts, because this may prompt the user for a password.
	if _, err := c.Credentials(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.FindTimeout())
	defer cancel()
	pd, err := c.FindPD(ctx)
	if err == nil {
		pd.Close()
	}
	if errors.Is(err, level.ErrBelowFloor) {
		c.statusAwaited.Store(false)
		return err
	}
	return nil
}
