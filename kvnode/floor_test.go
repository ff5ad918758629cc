package kvnode

import (
	"errors"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const atFloor, belowFloor = uint32(level.Oldest), uint32(level.Oldest - 1)

func TestAStoreExitsIfItsDriverServesAClusterBelowTheFloor(t *testing.T) {
	verdict := &pdpb.StoreReadiness{}
	for name, c := range map[string]struct {
		response     *pdpb.Orders
		empty, exits bool
	}{
		"at the floor":                     {response: &pdpb.Orders{Level: atFloor, Readiness: verdict}},
		"no level yet":                     {response: &pdpb.Orders{Readiness: verdict}},
		"before the cluster is created":    {response: &pdpb.Orders{Level: 1, Readiness: verdict}, empty: true},
		"below the floor":                  {response: &pdpb.Orders{Level: belowFloor, Readiness: verdict}, exits: true},
		"below the floor, without data":    {response: &pdpb.Orders{Level: belowFloor, Readiness: verdict}, empty: true, exits: true},
		"at the first level":               {response: &pdpb.Orders{Level: 1, Readiness: verdict}, exits: true},
		"given a shard at the first level": {response: &pdpb.Orders{Level: 1, Readiness: verdict, Orders: []*pdpb.Order{{}}}, empty: true, exits: true},
		"from before feature levels":       {response: &pdpb.Orders{}, empty: true, exits: true},
	} {
		if err := checkResponseLevel(c.response, func() bool { return !c.empty }); errors.Is(err, level.ErrBelowFloor) != c.exits {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestANewStoreDoesNotRegisterInAClusterBelowTheFloor(t *testing.T) {
	for name, c := range map[string]struct {
		level  *pdpb.LevelStatus
		shards uint32
		exits  bool
	}{
		"at the floor":                  {&pdpb.LevelStatus{Level: atFloor, NewestLevel: atFloor}, 4, false},
		"before the cluster is created": {&pdpb.LevelStatus{Level: 1, NewestLevel: atFloor}, 0, false},
		"upgraded, and not raised":      {&pdpb.LevelStatus{Level: belowFloor, NewestLevel: atFloor}, 4, true},
		"an old driver without shards":  {&pdpb.LevelStatus{Level: 1, NewestLevel: belowFloor}, 0, true},
		"from before feature levels":    {nil, 4, true},
	} {
		if err := checkStatusLevel(&pdpb.ClusterStatusResponse{Level: c.level, ShardsTotal: c.shards}); errors.Is(err, level.ErrBelowFloor) != c.exits {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
