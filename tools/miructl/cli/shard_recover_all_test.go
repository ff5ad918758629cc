package cli_test

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	recoverAll = "shard recover --all --dead 3,2"
	acceptance = "accept lost writes and ban stores 2,3"
)

// disaster is a placement driver whose stores 2 and 3 are dead. A forced shard gets its leader after 3 s.
type disaster struct {
	*fakePD
	mu     sync.Mutex
	forced map[uint64]time.Time
	// interfere may answer a request in place of the driver.
	interfere func(*pdpb.RecoverShardRequest) (*pdpb.RecoverShardResponse, error)
}

func newDisaster(t *testing.T, shards uint64) *disaster {
	d := &disaster{fakePD: twoShards(), forced: map[uint64]time.Time{}}
	d.stores = append(d.stores, &pdpb.StoreStatus{Store: &metapb.Store{Id: 2, State: metapb.StoreState_STORE_STATE_DISCONNECTED}})
	d.shards = nil
	for id := range shards {
		d.shards = append(d.shards, shard(id+1, 0, 0, 0, peer(1), peer(2), peer(3)))
	}
	d.server = d
	d.start(t)
	return d
}

func (d *disaster) ListShards(context.Context, *pdpb.ListShardsRequest) (*pdpb.ListShardsResponse, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.shards {
		if at, forced := d.forced[s.Shard.Id]; forced && time.Since(at) >= 3*time.Second {
			s.Shard.Generation, s.Route.Leader = 2, uint64(peer(1))
		}
	}
	return proto.CloneOf(&pdpb.ListShardsResponse{Shards: d.shards}), nil
}

func (d *disaster) RecoverShard(_ context.Context, r *pdpb.RecoverShardRequest) (*pdpb.RecoverShardResponse, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.interfere != nil {
		if said, err := d.interfere(r); said != nil || err != nil {
			return said, err
		}
	}
	if r.Commit && (r.Generation != 1 || r.Attempt != 4) {
		return nil, status.Error(codes.FailedPrecondition, "it is not what the dry run has described")
	}
	if r.Commit {
		d.forced[r.Shard] = time.Now()
	}
	return &pdpb.RecoverShardResponse{
		Shard: r.Shard, Generation: 1, Attempt: 4, Committed: r.Commit,
		Survivors: []uint64{1}, LastIndex: 40, MissingEntries: r.Shard - 1, Loss: []string{"the last writes"},
	}, nil
}

func (d *disaster) expect(t *testing.T, line, sentence string, code int, wants ...string) {
	t.Helper()
	got := d.run(append(strings.Fields(line), "--confirm", sentence)...)
	text := strings.Join(strings.Fields(got.out+got.err), " ")
	if got.code != code || slices.ContainsFunc(wants, func(want string) bool { return !strings.Contains(text, want) }) {
		t.Errorf("%s: want code %d and %q, got %d and\n%.2000s", line, code, wants, got.code, got.out+got.err)
	}
}

func (d *disaster) expectForced(t *testing.T, want int) {
	t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.forced) != want {
		t.Errorf("%d shards were forced, not %d", len(d.forced), want)
	}
}

func TestRecoverAllChangesNothingWithoutCommitAndSentence(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		d := newDisaster(t, 4)
		d.shards[3].Route.Leader = uint64(peer(1))
		d.expect(t, recoverAll, acceptance, 0, "1 1 40 unknown (1)", "3 1 40 at least 2 (1)", "(1) in 3 shards: the last writes",
			"known to lack 3 committed log entries", "Of 4 shards, 3 need a forced recovery, and 1 has a leader", "Nothing has been changed")
		d.expect(t, recoverAll+" --commit", "yes", 2, acceptance)
		d.expect(t, "shard recover --all --dead 1,2 --commit", acceptance, 6, "store 1 at 127.0.0.1:7610 is declared dead, but has reported")
		d.expect(t, "shard recover --all --dead 9", "", 2, "there is no store 9")
		d.expect(t, "shard recover 1 --all", "", 2, "either")
		d.expect(t, "shard recover", "", 2, "either")
		d.expectForced(t, 0)

		var view struct{ Shards []struct{ State string } }
		if err := json.Unmarshal([]byte(d.run(strings.Fields(recoverAll+" -o json")...).out), &view); err != nil || len(view.Shards) != 3 {
			t.Errorf("as JSON: %v, %v", view, err)
		}
	})
}

func TestRecoverAllGoesOnAfterAnInterruption(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		d := newDisaster(t, 1000)
		broken := true
		d.interfere = func(r *pdpb.RecoverShardRequest) (*pdpb.RecoverShardResponse, error) {
			if r.Commit && len(d.forced) == 300 && broken {
				return nil, status.Error(codes.Unavailable, "gone")
			}
			return nil, nil
		}
		d.expect(t, recoverAll+" --commit", acceptance, 4, "Run the command again")
		d.expectForced(t, 300)
		broken = false
		d.expect(t, recoverAll+" --commit", acceptance, 0, "700 shards have a leader again")
		d.expectForced(t, 1000)
		d.expect(t, recoverAll+" --commit", "", 0, "0 need a forced recovery, and 1000 have a leader")
	})
}

func TestRecoverAllNamesTheShardsThatStayDown(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		d := newDisaster(t, 5)
		d.shards[3].Shard.Stores = []uint64{1, 4, 5}
		d.shards[4].Outage = "its disk hangs"
		d.interfere = func(r *pdpb.RecoverShardRequest) (*pdpb.RecoverShardResponse, error) {
			switch {
			case r.Shard == 2:
				return &pdpb.RecoverShardResponse{Obstacle: "none of its stores answers"}, nil
			case r.Shard == 3 && r.Commit:
				return nil, status.Error(codes.FailedPrecondition, "review the possible loss again")
			}
			return nil, nil
		}
		d.expect(t, recoverAll, "", 6, "shard 2: none of its stores answers", "Once it is banned, it cannot bring them back")
		d.expect(t, recoverAll+" --commit", acceptance, 7, "1 shard has a leader again", "4 shards still have no leader",
			"review the possible loss again", "shard 4: none of the dead stores hosts it", "shard 5: its disk hangs")
		d.expectForced(t, 2)
	})
}

func TestRecoverAllWaitsForTheDriverAndLeavesAutomaticRecoveriesAlone(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		d, began := newDisaster(t, 2), time.Now()
		d.interfere = func(r *pdpb.RecoverShardRequest) (*pdpb.RecoverShardResponse, error) {
			switch {
			case time.Since(began) < 15*time.Second:
				return &pdpb.RecoverShardResponse{Obstacle: "wait", ObstacleKind: pdpb.RecoveryObstacle_RECOVERY_OBSTACLE_TOO_EARLY}, nil
			case r.Shard == 2:
				return &pdpb.RecoverShardResponse{Obstacle: "no need", ObstacleKind: pdpb.RecoveryObstacle_RECOVERY_OBSTACLE_NEEDLESS}, nil
			}
			return nil, nil
		}
		d.expect(t, recoverAll, "", 0, "1 needs a forced recovery", "1 shard recovers without a command")
	})
}
