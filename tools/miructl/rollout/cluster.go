package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/level"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

// silentAfterMs is how long a store may go without reporting before miructl treats it as down. The value covers
// several report intervals. miructl cannot rely on the store's state alone, because a draining store stays "draining"
// even when it is down.
const silentAfterMs = 5000

// errLogin marks a failed login, and its text tells the user what to do. This error is never retried.
var errLogin = errors.New("if the password of the user admin has changed, give it with --password-file, or update admin-password in the directory")

// isFinal reports whether waiting cannot end an error.
func isFinal(err error) bool { return errors.Is(err, errLogin) || errors.Is(err, level.ErrBelowFloor) }

// Cluster is the interface through which a Rollout calls the placement drivers.
type Cluster interface {
	// Look returns the cluster's current state. It fails while the cluster is still being created, or while a new
	// leader of the placement drivers is waiting for the stores to report. It refuses a cluster below the floor.
	Look(ctx context.Context) (View, error)
	SteerStore(ctx context.Context, request *pdpb.SteerStoreRequest) error
	// GrantStop asks for the permission to stop a store. It fails unless every shard stays available without the
	// store.
	GrantStop(ctx context.Context, store uint64) error
	// ForgetRouter tells the cluster to stop reporting the router at addr as missing. It does nothing if that router
	// is not reported as missing.
	ForgetRouter(ctx context.Context, addr string) error
}

// Drivers implements Cluster with a single function. That function opens a client for the placement drivers, and
// passes it to the callback. It must open a new client each time, because reconfiguring the machines can change the
// set of drivers.
type Drivers func(ctx context.Context, call func(context.Context, *pdclient.Client) error) error

// Look implements Cluster.
func (d Drivers) Look(ctx context.Context) (v View, err error) {
	err = d(ctx, func(ctx context.Context, pd *pdclient.Client) (err error) {
		if v.Status, err = pd.ClusterStatus(ctx); err != nil {
			return err
		}
		if err := admin.NeedsFloor.Check(v.Status); err != nil {
			return err
		}
		if v.Status.Phase != "running" {
			return fmt.Errorf("the placement drivers are in the phase %q", v.Status.Phase)
		}
		stores, err := pd.ListStores(ctx)
		if err != nil {
			return err
		}
		shards, err := pd.ListShards(ctx)
		v.Shards = shards.GetShards()
		v.Stores = slices.DeleteFunc(stores.Stores, func(s *pdpb.StoreStatus) bool { return s.Store.State == metapb.StoreState_STORE_STATE_REMOVED })
		return err
	})
	if status.Code(err) == codes.Unauthenticated {
		err = fmt.Errorf("%s; %w", err.Error(), errLogin)
	}
	return v, err
}

// SteerStore implements Cluster.
func (d Drivers) SteerStore(ctx context.Context, request *pdpb.SteerStoreRequest) error {
	return d(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		_, err := pd.Placement().SteerStore(ctx, request)
		return err
	})
}

// GrantStop implements Cluster.
func (d Drivers) GrantStop(ctx context.Context, store uint64) error {
	var grant *pdpb.GrantStopResponse
	err := d(ctx, func(ctx context.Context, pd *pdclient.Client) (err error) {
		grant, err = pd.Placement().GrantStop(ctx, store)
		return err
	})
	if grant.GetObstacle() != "" {
		return fmt.Errorf("store %d must not be stopped now: %s", store, grant.Obstacle)
	}
	return err
}

// ForgetRouter implements Cluster.
func (d Drivers) ForgetRouter(ctx context.Context, addr string) error {
	return d(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		if err := pd.Placement().ForgetRouter(ctx, addr); !pdclient.Refused(err) {
			return err
		}
		return nil
	})
}

// View is the state of the cluster at one moment, as the placement driver reports it.
type View struct {
	Status *pdpb.ClusterStatusResponse
	// Stores lists all stores except the removed ones.
	Stores []*pdpb.StoreStatus
	Shards []*pdpb.ShardStatus
}

// storesOf returns the stores that are registered at a machine's address. Those that are not running are returned as
// "silent".
func (v View) storesOf(m bundle.Machine) (running, silent []*pdpb.StoreStatus) {
	for _, s := range v.Stores {
		switch state := s.Store.State; {
		case s.Store.Addr != m.StoreAddr():
		case state == metapb.StoreState_STORE_STATE_UP, state == metapb.StoreState_STORE_STATE_DRAINING && s.LastReportMsAgo < silentAfterMs:
			running = append(running, s)
		default:
			silent = append(silent, s)
		}
	}
	return running, silent
}

func (v View) hasStore(m bundle.Machine) bool {
	running, _ := v.storesOf(m)
	return len(running) > 0
}

func (v View) hasDriver(m bundle.Machine) bool { return slices.Contains(v.Status.Pds, m.DriverAddr()) }

// checkDrivers fails if a machine in p should run a placement driver, but that driver is not running.
func (v View) checkDrivers(p bundle.Plan) error {
	for _, m := range p.Machines {
		if m.Driver != "" && !v.hasDriver(m) {
			return fmt.Errorf("the placement driver of %s does not run", m.Host)
		}
	}
	return nil
}

// checkStopped fails if the store or the placement driver of a machine still runs.
func (v View) checkStopped(m bundle.Machine) error {
	switch {
	case v.hasStore(m):
		return fmt.Errorf("the store of %s still runs", m.Host)
	case v.hasDriver(m):
		return fmt.Errorf("the placement driver of %s still runs", m.Host)
	}
	return nil
}

// checkRebuilt returns nil once the replicas of removed stores have been rebuilt elsewhere. Every shard must have the
// configured number of voters, not counting voters on removed stores. While further machines are lost, it must
// have as many as the repair can give it. Otherwise the error says how many shards still lack a voter.
func (v View) checkRebuilt() error {
	exists := map[uint64]bool{}
	for _, s := range v.Stores {
		exists[s.Store.Id] = true
	}
	wanted := v.Status.ReplicasWanted
	if stores := uint32(len(v.Stores)); stores < wanted {
		wanted = stores - 1 + stores%2 // the repair stops at an odd number of voters
	}
	left := remaining{what: "shards whose replicas are being rebuilt"}
	for _, shard := range v.Shards {
		var voters uint32
		for _, p := range shard.GetRoute().GetPeers() {
			if p.Role == metapb.PeerRole_PEER_ROLE_VOTER && exists[p.Store] {
				voters++
			}
		}
		if voters < wanted {
			left.count++
		}
	}
	if left.count > 0 {
		return left
	}
	return nil
}

// looking returns a function that fetches the cluster's current state and passes it to the given check. Use it with
// Rollout.await or Rollout.retry to wait until the check succeeds.
func looking(ctx context.Context, c Cluster, judge func(View) error) func() error {
	return func() error {
		v, err := c.Look(ctx)
		if err != nil {
			return err
		}
		return judge(v)
	}
}

// grantStop gets the placement driver's permission to stop the machine's store, if that store is running. It fails if
// a shard would be unavailable without the store.
func grantStop(ctx context.Context, c Cluster, v View, m bundle.Machine) error {
	running, _ := v.storesOf(m)
	if len(running) == 0 {
		return nil
	}
	return c.GrantStop(ctx, running[0].Store.Id)
}

func steer(ctx context.Context, c Cluster, stores []*pdpb.StoreStatus, action pdpb.StoreAction, dryRun bool) error {
	for _, s := range stores {
		if err := c.SteerStore(ctx, &pdpb.SteerStoreRequest{Store: s.Store.Id, Action: action, DryRun: dryRun}); err != nil {
			return err
		}
	}
	return nil
}
