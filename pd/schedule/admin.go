package schedule

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const adminScheduler = operation.Admin

// AdminRequest is a shard change that an administrator requested (pdpb.AdminRequest).
type AdminRequest struct {
	Shard ident.ShardID
	// Action is the requested change. The zero value means that a replica is moved.
	Action pdpb.ShardAction
	// From is the store that gives up its replica. The field To is the store that gets a replica or the leadership. A
	// field that the action does not use is zero.
	From, To ident.StoreID
}

// Granted reports whether the request is fulfilled. It is false while the shard has no known leader, because the list
// of members may then be incomplete.
func (r AdminRequest) Granted(sh *cluster.ShardInfo) bool {
	if sh.Leader == 0 {
		return false
	}
	to := sh.Peer(r.To)
	votes := to != nil && to.Votes()
	switch r.Action {
	case pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER:
		return sh.Leader.Store() == r.To
	case pdpb.ShardAction_SHARD_ACTION_ADD_REPLICA:
		return votes
	case pdpb.ShardAction_SHARD_ACTION_REMOVE_REPLICA:
		return sh.Peer(r.From) == nil
	default:
		return sh.Peer(r.From) == nil && votes
	}
}

// adds reports whether the request adds a replica to a store.
func (r AdminRequest) adds() bool {
	return r.Action != pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER && r.Action != pdpb.ShardAction_SHARD_ACTION_REMOVE_REPLICA
}

// layout returns the voters, learners and leader that the shard has once the request is fulfilled.
func (r AdminRequest) layout(ps *pass, sh *cluster.ShardInfo) operation.Layout {
	layout := operation.Of(sh)
	if r.Action == pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER {
		return layout.LedBy(r.To)
	}
	if r.From != 0 {
		layout = layout.Without(r.From)
	}
	if r.adds() && !slices.Contains(layout.Voters, r.To) {
		layout = layout.With(r.To)
	}
	return ps.leaderAway(sh, layout, r.From)
}

// String describes the request.
func (r AdminRequest) String() string {
	switch r.Action {
	case pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER:
		return fmt.Sprintf("store %v to lead", r.To)
	case pdpb.ShardAction_SHARD_ACTION_ADD_REPLICA:
		return fmt.Sprintf("a replica on store %v", r.To)
	case pdpb.ShardAction_SHARD_ACTION_REMOVE_REPLICA:
		return fmt.Sprintf("no replica on store %v", r.From)
	default:
		return fmt.Sprintf("a move from store %v to store %v", r.From, r.To)
	}
}

// planRequests plans the shard changes that administrators have requested. A requested target store must pass the
// placement checks, like a store that a scheduler has chosen.
func planRequests(ps *pass) {
	for _, r := range ps.requests {
		if sh := ps.Shard(r.Shard); sh != nil && !r.Granted(sh) {
			if i := ps.Index(sh.ID); ps.idle(i) {
				ps.grant(i, r)
			}
		}
	}
}

func (ps *pass) grant(i int, r AdminRequest) {
	sh := &ps.Shards[i]
	at := ps.Place(r.To)
	q := &placement.Question{Shard: sh, Staying: otherVoters(sh, r.From, nil), Urgent: true}
	switch {
	case r.To != 0 && at < 0:
		ps.say("there is no store %v", r.To)
	case r.adds() && sh.Peer(r.To) == nil && !ps.Admits(q, at):
		ps.say("store %v cannot take the replica", r.To)
		ps.show(func() []placement.Verdict { return []placement.Verdict{ps.HostVerdict(q, at)} })
	default:
		ps.add(i, r.layout(ps, sh), true, "requested by an administrator")
	}
}

func explainRequests(ps *pass, sh *cluster.ShardInfo) {
	for _, r := range ps.requests {
		if r.Shard == sh.ID && !r.Granted(sh) {
			ps.say("an administrator requested %v", r)
			if i := ps.Index(sh.ID); ps.idle(i) {
				ps.grant(i, r)
			}
		}
	}
}
