package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/miruvor/miruvor/internal/ident"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// move moves the leader's replica of a busy shard to another store. If every store already has a replica, it removes
// the leader's replica instead, and the placement driver rebuilds that replica. Clients must not notice.
func move(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
	if len(c.stores) == 1 {
		return "moved nothing, because there is one store", nil
	}
	// Restart the placement driver, so that it forgets how often each store has restarted in earlier faults.
	// Otherwise the move could be delayed: a store that restarts frequently gets no new replica for a minute.
	if err := errors.Join(c.pd.kill(), c.pd.start()); err != nil {
		return "", err
	}
	pd := c.placement()
	defer pd.Close()
	var route *pdpb.Route
	err := c.expect(ctx, "no replica could be moved", func(ctx context.Context) (err error) {
		route, err = c.beginMove(ctx, pd, r)
		return err
	})
	if err != nil {
		return "", err
	}
	said := fmt.Sprintf("moved shard %d from store %v", route.Shard, ident.PeerID(route.Leader).Store())
	return said, c.expect(ctx, "the move did not end", func(ctx context.Context) error {
		routes, err := c.routes(ctx)
		for _, now := range routes {
			if now.Shard == route.Shard && hasPeer(now, route.Leader) {
				return errors.New("the replica is still a member")
			}
		}
		return err
	})
}

// beginMove asks for the move of a replica, and returns the shard's route from before the move.
func (c *cluster) beginMove(ctx context.Context, pd *pdclient.Client, r *rand.Rand) (*pdpb.Route, error) {
	route, _, err := c.replicaOf(ctx, r, hammerKey(c.round, r.IntN(hammers)))
	if err != nil {
		return nil, err
	}
	request := &pdpb.ChangeShardRequest{
		Shard: route.Shard, Action: pdpb.ShardAction_SHARD_ACTION_MOVE, From: uint64(ident.PeerID(route.Leader).Store()),
	}
	if len(route.Peers) == len(c.stores) {
		request.Action = pdpb.ShardAction_SHARD_ACTION_REMOVE_REPLICA
	}
	_, err = pd.Placement().ChangeShard(ctx, request)
	return route, err
}

func hasPeer(route *pdpb.Route, id uint64) bool {
	for _, peer := range route.Peers {
		if peer.Id == id {
			return true
		}
	}
	return false
}
