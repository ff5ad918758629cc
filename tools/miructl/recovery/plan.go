// Package recovery forces the recovery of many shards, for `miructl shard recover --all`.
//
// The placement driver judges and recovers one shard at a time (R24). This package collects its dry runs into a [Plan],
// commits what the administrator has reviewed, and waits until the shards serve. It stores nothing: after an
// interruption, a new plan finds the shards that are left. It prints nothing, and must not import cli.
package recovery

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

const (
	// callsAtOnce hides the round trips. More would only queue, because the placement driver commits one shard at a time.
	callsAtOnce = 8
	pollEvery   = time.Second
	// decideWithin is how long a plan waits for the placement driver to judge all shards. A new one needs 15 s.
	decideWithin = 30 * time.Second
	// stallAfter ends the wait for leaders when no shard has got one. It outlasts a recovery's wait for a late store.
	stallAfter = 2 * time.Minute
	// silentAfterMs tells a dead store from a running one if its state does not, as for one that is draining.
	silentAfterMs = 5000
)

// Driver is the client of the placement drivers.
type Driver interface {
	ListStores(ctx context.Context) (*pdpb.ListStoresResponse, error)
	ListShards(ctx context.Context, shards ...ident.ShardID) (*pdpb.ListShardsResponse, error)
	RecoverShard(ctx context.Context, request *pdpb.RecoverShardRequest) (*pdpb.RecoverShardResponse, error)
}

// State says what a shard without a leader needs, or what has become of it.
type State string

// A shard of a new [Plan] is in one of the first three states.
const (
	// NeedsForce means that only a forced recovery brings the shard back.
	NeedsForce State = "needs_force"
	// Automatic means that the shard gets a leader without a command.
	Automatic State = "automatic"
	// Blocked means that this command cannot bring the shard back.
	Blocked State = "blocked"
	// Recovering means that the placement driver has recorded the forced recovery, and will finish it.
	Recovering State = "recovering"
	// Recovered means that the shard has a leader again.
	Recovered State = "recovered"
)

// Shard is a shard that had no leader when the plan was made.
type Shard struct {
	ID    uint64 `json:"shard"`
	State State  `json:"state"`
	// Obstacle says why the shard is blocked, or what it still waits for.
	Obstacle string `json:"obstacle,omitempty"`
	// Dead lists those of the dead stores that host the shard.
	Dead []uint64 `json:"dead_stores"`
	// Forced is set once the forced recovery is recorded.
	Forced bool `json:"forced"`

	// The remaining fields are from the dry run.
	Survivors      []uint64 `json:"survivors"`
	LastIndex      uint64   `json:"last_index"`
	MissingEntries uint64   `json:"missing_entries"`
	Statement      []string `json:"statement"`
	Loss           []string `json:"loss"`
	generation     uint32
	attempt        uint64
}

// Plan is the dry run of all shards. [Job.Commit] and [Job.Await] update it.
type Plan struct {
	// Total counts all shards of the cluster.
	Total  int      `json:"shards_total"`
	Shards []*Shard `json:"shards"`
}

// In returns the shards that are in one of the states.
func (p *Plan) In(states ...State) []*Shard {
	return slices.DeleteFunc(slices.Clone(p.Shards), func(s *Shard) bool { return !slices.Contains(states, s.State) })
}

// Job is one run of the command.
type Job struct {
	Driver Driver
	// Dead lists the stores that the administrator has declared dead. If there are any, only their shards are forced.
	Dead []uint64

	progress atomic.Pointer[string]
}

// Progress describes the current step. Any goroutine may call it.
func (j *Job) Progress() string {
	if text := j.progress.Load(); text != nil {
		return *text
	}
	return ""
}

func (j *Job) notef(format string, args ...any) { j.progress.Store(new(fmt.Sprintf(format, args...))) }

// Plan makes the dry runs, and changes nothing. It waits while it is too early to judge a shard.
func (j *Job) Plan(ctx context.Context) (*Plan, error) {
	for began := time.Now(); ; {
		if err := j.checkDead(ctx); err != nil {
			return nil, err
		}
		p, undecided, err := j.planOnce(ctx)
		if err != nil || !undecided || time.Since(began) > decideWithin {
			return p, err
		}
		j.notef("waiting until the placement driver can tell which shards need a recovery")
		if err := pause(ctx); err != nil {
			return nil, err
		}
	}
}

func (j *Job) checkDead(ctx context.Context) error {
	listed, err := j.Driver.ListStores(ctx)
	if err != nil {
		return err
	}
	for _, id := range j.Dead {
		i := slices.IndexFunc(listed.Stores, func(s *pdpb.StoreStatus) bool { return s.Store.Id == id })
		if i < 0 {
			return exit.Misuse(fmt.Errorf("there is no store %d: miructl store ls shows them", id))
		}
		s := listed.Stores[i]
		if state := s.Store.State; state == metapb.StoreState_STORE_STATE_UP ||
			(state == metapb.StoreState_STORE_STATE_DRAINING && s.LastReportMsAgo < silentAfterMs) {
			return exit.Negative(fmt.Errorf("store %d at %s is declared dead, but has reported in the last seconds: check the IDs with miructl store ls",
				id, s.Store.Addr))
		}
	}
	return nil
}

func (j *Job) planOnce(ctx context.Context) (p *Plan, undecided bool, err error) {
	listed, err := j.Driver.ListShards(ctx)
	if err != nil {
		return nil, false, err
	}
	p = &Plan{Total: len(listed.Shards), Shards: []*Shard{}}
	for _, status := range listed.Shards {
		if hasLeader(status) {
			continue
		}
		dead := slices.DeleteFunc(append([]uint64{}, j.Dead...), func(id uint64) bool { return !slices.Contains(status.Shard.Stores, id) })
		p.Shards = append(p.Shards, &Shard{ID: status.Shard.Id, Dead: dead})
	}
	var tooEarly atomic.Bool
	err = j.forEach(ctx, "examined", p.Shards, func(ctx context.Context, s *Shard) error {
		said, err := j.Driver.RecoverShard(ctx, &pdpb.RecoverShardRequest{Shard: s.ID, DeadStores: s.Dead})
		if err != nil {
			return err
		}
		if said.ObstacleKind == pdpb.RecoveryObstacle_RECOVERY_OBSTACLE_TOO_EARLY {
			tooEarly.Store(true)
		}
		j.judge(s, said)
		return nil
	})
	return p, tooEarly.Load(), err
}

func (j *Job) judge(s *Shard, said *pdpb.RecoverShardResponse) {
	s.Survivors, s.Statement, s.Loss = []uint64{}, []string{}, []string{}
	switch {
	case said.ObstacleKind == pdpb.RecoveryObstacle_RECOVERY_OBSTACLE_NEEDLESS:
		s.State = Automatic
	case said.Obstacle != "":
		s.State, s.Obstacle = Blocked, said.Obstacle
	case len(j.Dead) > 0 && len(s.Dead) == 0:
		s.State, s.Obstacle = Blocked, "none of the dead stores hosts it: see miructl cluster health, or leave out --dead"
	default:
		s.State, s.generation, s.attempt = NeedsForce, said.Generation, said.Attempt
		s.LastIndex, s.MissingEntries = said.LastIndex, said.MissingEntries
		s.Survivors, s.Statement, s.Loss = append(s.Survivors, said.Survivors...), append(s.Statement, said.Statement...), append(s.Loss, said.Loss...)
	}
}

func hasLeader(s *pdpb.ShardStatus) bool { return s.GetRoute().GetLeader() != 0 && s.Outage == "" }

// forEach calls do for several shards at once, and stops at the first error.
func (j *Job) forEach(ctx context.Context, verb string, shards []*Shard, do func(context.Context, *Shard) error) error {
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(callsAtOnce)
	for i, s := range shards {
		j.notef("%s %d of %d shards", verb, i, len(shards))
		calls.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return do(ctx, s)
		})
	}
	return calls.Wait()
}

func pause(ctx context.Context) error {
	select {
	case <-time.After(pollEvery):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
