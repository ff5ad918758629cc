package pd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// SteerStore implements pdpb.PlacementServer.
func (a *admin) SteerStore(ctx context.Context, req *pdpb.SteerStoreRequest) (*pdpb.SteerStoreResponse, error) {
	resp := &pdpb.SteerStoreResponse{}
	err := a.do(ctx, func(k *keeper) (err error) {
		k.repaint(time.Now()) // the store may have registered a moment ago
		id := ident.StoreID(req.Store)
		info := k.placing.picture.Store(id)
		if info == nil {
			return meta.Refuse("there is no store %v", id)
		}
		var change func(*metapb.Store) error
		switch req.Action {
		case pdpb.StoreAction_STORE_ACTION_DRAIN:
			resp.Statement, change, err = k.drain(info)
		case pdpb.StoreAction_STORE_ACTION_UNDRAIN:
			resp.Statement, change = undrain(info)
		case pdpb.StoreAction_STORE_ACTION_REMOVE:
			resp.Statement, change, err = k.remove(info)
		case pdpb.StoreAction_STORE_ACTION_LABEL:
			resp.Statement, change = relabel(info, k.placing.rules, req.Labels)
		case pdpb.StoreAction_STORE_ACTION_WEIGH:
			resp.Statement, change, err = weigh(info, req.Weight)
		default:
			return meta.Refuse("this version does not know the action %v", req.Action)
		}
		if err != nil || req.DryRun {
			return err
		}
		return k.changeStore(ctx, id, change)
	})
	return resp, err
}

// changeStore changes a store's record, in etcd and in the view.
func (k *keeper) changeStore(ctx context.Context, id ident.StoreID, change func(*metapb.Store) error) error {
	release, err := k.holdRegistry(ctx)
	if err != nil {
		return err
	}
	defer release()
	store, err := k.won.ChangeStore(ctx, id, change)
	if err != nil {
		k.stale = true // its outcome may be unknown
		return err
	}
	k.see(func(v *cluster.View) { v.PromiseStore(store.Store, uint64(store.Revision)) })
	k.repaint(time.Now())
	k.log.Info("a person changed a store", "store", id, "state", store.State, "weight", store.Weight, "labels", store.GivenLabels)
	k.announce()
	return nil
}

func (k *keeper) drain(info *cluster.StoreInfo) ([]string, func(*metapb.Store) error, error) {
	if info.State == metapb.StoreState_STORE_STATE_REMOVED {
		return nil, nil, meta.Refuse("store %v was removed", info.ID)
	}
	if err := placement.CanDrain(k.placing.picture, k.placing.rules, info.ID); err != nil {
		return nil, nil, meta.Refuse("%v", err)
	}
	left := k.left(info.ID)
	notes := []string{
		fmt.Sprintf("store %v is draining: %s, %s to move; it gets no new replicas", info.ID, plural.Of(left.ReplicasLeft, "replica"), humanize.IBytes(left.BytesLeft)),
		fmt.Sprintf("`miructl op watch` shows how far it is; `miructl store undrain %v` calls it off", info.ID),
	}
	return notes, func(s *metapb.Store) error { return turn(s, metapb.StoreState_STORE_STATE_DRAINING) }, nil
}

func undrain(info *cluster.StoreInfo) ([]string, func(*metapb.Store) error) {
	return []string{fmt.Sprintf("store %v is no longer draining; it gets its share again", info.ID)},
		func(s *metapb.Store) error { return turn(s, metapb.StoreState_STORE_STATE_UP) }
}

// turn changes the state of a store, unless it was removed. That the picture does
// not show it as such proves nothing: the answer to that write may have been lost.
func turn(s *metapb.Store, to metapb.StoreState) error {
	if s.State == metapb.StoreState_STORE_STATE_REMOVED {
		return meta.Refuse("store %d was removed, for good", s.Id)
	}
	s.State = to
	return nil
}

// remove lets a store go for good that has nothing any more, or that will not
// come back.
func (k *keeper) remove(info *cluster.StoreInfo) ([]string, func(*metapb.Store) error, error) {
	left := k.left(info.ID)
	if info.Connected() && info.Absent && !left.Empty {
		return nil, nil, meta.Refuse("store %v has only just disconnected and may be restarting: try again in %v", info.ID, k.placing.rules.DisconnectedAfter)
	}
	if info.Connected() && !left.Empty {
		return nil, nil, meta.Refuse("store %v runs and has %s: drain it first (miructl store drain %v)", info.ID, plural.Of(left.ReplicasLeft, "replica"), info.ID)
	}
	// A driver that has just taken over knows nothing of a store that runs.
	if why := k.placing.picture.Obstacle; why != "" && !left.Empty {
		return nil, nil, meta.Refuse("store %v may have replicas, and it cannot be told yet whether it runs and who needs them: %s", info.ID, why)
	}
	for i := range k.placing.picture.Shards {
		// Only a leader tells who the members are, and a driver that took over later
		// has heard none: then every store that may have a voter counts.
		sh := &k.placing.picture.Shards[i]
		if sh.Generation == 0 {
			continue // it was never formed, so nobody has anything of it
		}
		if sh.Leader == 0 && (sh.Peer(info.ID) != nil || slices.Contains(sh.Hosts, info.ID)) {
			return nil, nil, meta.Refuse("shard %v has no leader and may need what store %v has: bring it, or the others that it lacks, back first, or see `miructl shard recover`", sh.ID, info.ID)
		}
	}
	says := []string{fmt.Sprintf("store %v is removed for good: its data directory is refused from now on", info.ID)}
	if left.ReplicasLeft > 0 {
		says = append(says, fmt.Sprintf("its %s rebuilt elsewhere at once", plural.Choose(left.ReplicasLeft, "replica is", "replicas are")))
	}
	return says, func(s *metapb.Store) error {
		s.State = metapb.StoreState_STORE_STATE_REMOVED
		return nil
	}, nil
}

const maxLabels = 32

func relabel(info *cluster.StoreInfo, rules placement.Rules, labels map[string]string) ([]string, func(*metapb.Store) error) {
	var said []string
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		switch unread := rules.Unread(name); {
		case labels[name] == "":
			said = append(said, fmt.Sprintf("store %v has no label %s now", info.ID, name))
		case unread != "":
			said = append(said, fmt.Sprintf("%s=%s is stored for store %v and has no effect: %s", name, labels[name], info.ID, unread))
		default:
			said = append(said, fmt.Sprintf("%s=%s is set for store %v and overrides its --label", name, labels[name], info.ID))
		}
	}
	return said, func(s *metapb.Store) error {
		for name, value := range labels {
			if name == "" || len(name) > 64 || len(value) > 256 {
				return meta.Refuse("label %q=%q: a name of 1 to 64 bytes and a value of at most 256, please", name, value)
			}
			if s.GivenLabels == nil {
				s.GivenLabels = map[string]string{}
			}
			if s.GivenLabels[name] = value; value == "" && s.Labels[name] == "" {
				delete(s.GivenLabels, name) // nothing is left to be taken away
			}
		}
		if len(s.GivenLabels) > maxLabels {
			return meta.Refuse("%d labels: at most %d", len(s.GivenLabels), maxLabels)
		}
		return nil
	}
}

func weigh(info *cluster.StoreInfo, weight float64) ([]string, func(*metapb.Store) error, error) {
	if !(weight >= 0 && weight <= 100) {
		return nil, nil, meta.Refuse("weight %v: choose 0 (takes nothing) to 100", weight)
	}
	return []string{fmt.Sprintf("store %v carries %v times what a store of weight 1 does", info.ID, weight)}, func(s *metapb.Store) error {
		s.Weight = &weight
		return nil
	}, nil
}

// mayStop says whether a store can be stopped without a shard that stops with
// it.
func (k *keeper) mayStop(id ident.StoreID) string {
	var obstacle error
	k.see(func(v *cluster.View) { obstacle = v.SafeToStop(id, time.Now()) })
	if obstacle != nil {
		return "it must not be stopped now: " + obstacle.Error()
	}
	return "it can be stopped now, and every shard goes on"
}
