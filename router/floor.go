package router

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	pd "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// floorPause is how long a router waits before it asks again for a feature level that was not known.
const floorPause = 500 * time.Millisecond

// errLevelUnknown means that the placement driver cannot tell yet whether the cluster has reached level.Oldest.
var errLevelUnknown = errors.New("the cluster's feature level is not known yet")

// statusPlacement is a placement driver client that can also tell the cluster's feature level.
type statusPlacement interface {
	AccessPlacement
	ClusterStatus(ctx context.Context) (*pdpb.ClusterStatusResponse, error)
}

var _ statusPlacement = (*pd.Client)(nil)

// floor finds out, once, whether the cluster has reached level.Oldest. All other code of the router assumes that it has.
//
// Until then the router uses no policy and no routes. It does not attach either, so a cluster below the floor never has
// it in the roster, where it could block a raise (L20). A driver that is still raising the cluster sends no routes (L21).
type floor struct {
	driver statusPlacement
	log    *slog.Logger
	// reached is closed once the cluster is known to be at the floor or above.
	reached chan struct{}
	// below gets the error with which the router must exit.
	below chan error
	// unknown is why the last check had no result.
	unknown atomic.Pointer[error]
}

// newFloor returns a floor that is already reached if the placement knows no feature levels.
func newFloor(p Placement, log *slog.Logger) *floor {
	f := &floor{log: log, reached: make(chan struct{}), below: make(chan error, 1)}
	var hasLevels bool
	if f.driver, hasLevels = p.(statusPlacement); !hasLevels {
		close(f.reached)
	}
	return f
}

// await returns nil once the floor is reached or ctx has ended, and level.ErrBelowFloor if the cluster is below it.
func (f *floor) await(ctx context.Context) error {
	select {
	case err := <-f.below:
		return err
	case <-f.reached:
	case <-ctx.Done():
	}
	return nil
}

func (f *floor) isReached() bool {
	select {
	case <-f.reached:
		return true
	default:
		return false
	}
}

// obstacle returns why the router still waits for the cluster's level, if a placement driver has responded.
func (f *floor) obstacle() error {
	if err := f.unknown.Load(); err != nil && !f.isReached() {
		return *err
	}
	return nil
}

// watch is p.WatchRoutesAndAccess, but passes nothing on before the floor is reached. It opens a new stream after each
// check without a result, so that the callbacks begin with a policy and a full table.
func (f *floor) watch(ctx context.Context, p AccessPlacement, apply func(*pdpb.RouteUpdate), enforce func(*pdpb.AccessPolicy)) error {
	for {
		err := f.watchOnce(ctx, p, apply, enforce)
		switch {
		case errors.Is(err, level.ErrBelowFloor):
			f.below <- err
			<-ctx.Done()
			return err
		case !errors.Is(err, errLevelUnknown):
			return err
		}
		if last := f.unknown.Swap(&err); last == nil || (*last).Error() != err.Error() {
			f.log.Warn("waiting before serving clients", "cause", err)
		}
		select {
		case <-time.After(floorPause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (f *floor) watchOnce(ctx context.Context, p AccessPlacement, apply func(*pdpb.RouteUpdate), enforce func(*pdpb.AccessPolicy)) error {
	if f.isReached() {
		return p.WatchRoutesAndAccess(ctx, apply, enforce)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var failed error
	err := p.WatchRoutesAndAccess(ctx, func(u *pdpb.RouteUpdate) {
		if f.isReached() {
			apply(u)
		}
	}, func(policy *pdpb.AccessPolicy) {
		if failed == nil && !f.isReached() {
			failed = f.check(ctx, policy)
		}
		if failed != nil {
			cancel()
			return
		}
		enforce(policy)
	})
	if failed != nil {
		return failed
	}
	return err
}

// check marks the floor as reached, or returns why it is not.
//
// No shard is above the cluster's level, so the policy usually suffices. A low ShardsLevel proves nothing, because a
// driver of 1.0.0-rc.4 lets it fall while it waits for reports, or while a shard is down.
func (f *floor) check(ctx context.Context, policy *pdpb.AccessPolicy) error {
	if level.Of(policy.GetShardsLevel()) < level.Oldest {
		status, err := f.driver.ClusterStatus(ctx)
		if err != nil {
			// The cause is not wrapped, because its gRPC code would make it look like a refusal of the routes.
			return fmt.Errorf("%w: %s", errLevelUnknown, err.Error())
		}
		if err := checkStatus(status); err != nil {
			return err
		}
	}
	close(f.reached)
	return nil
}

// checkStatus returns nil if the status shows a cluster at the floor or above.
func checkStatus(status *pdpb.ClusterStatusResponse) error {
	err := level.CheckCluster(level.Of(status.GetLevel().GetLevel()))
	supportsFloor := level.Of(status.GetLevel().GetNewestLevel()) >= level.Oldest
	// A new cluster gets its level with its first stores. A driver with a restored etcd learns it from their reports.
	if err != nil && supportsFloor && (status.Phase == "waiting for stores" || status.Phase == "taking over") {
		return fmt.Errorf("%w: the placement driver is %s", errLevelUnknown, status.Phase)
	}
	return err
}
