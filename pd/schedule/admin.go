package schedule

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/operator"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// AdminRequest is a shard change that an administrator requested (pdpb.Wish).
type AdminRequest struct {
	Shard ident.ShardID
	// Action of zero is a move.
	Action pdpb.ShardAction
	// From gives its replica up, To takes one or leads; zero where the action has
	// no use for it.
	From, To ident.StoreID
}

// Granted reports whether the request is fulfilled. Without a known leader the members may be
// incomplete.
func (w AdminRequest) Granted(sh *cluster.ShardInfo) bool {
	if sh.Leader == 0 {
		return false
	}
	to := sh.Peer(w.To)
	votes := to != nil && to.Votes()
	switch w.Action {
	case pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER:
		return sh.Leader.Store() == w.To
	case pdpb.ShardAction_SHARD_ACTION_ADD_REPLICA:
		return votes
	case pdpb.ShardAction_SHARD_ACTION_REMOVE_REPLICA:
		return sh.Peer(w.From) == nil
	}
	return sh.Peer(w.From) == nil && votes
}

// adds reports whether a store is to take a replica.
func (w AdminRequest) adds() bool {
	return w.Action != pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER && w.Action != pdpb.ShardAction_SHARD_ACTION_REMOVE_REPLICA
}

// layout returns the target layout.
func (w AdminRequest) layout(ps *pass, sh *cluster.ShardInfo) operator.Layout {
	layout := operator.Of(sh)
	if w.Action == pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER {
		return layout.LedBy(w.To)
	}
	if w.From != 0 {
		layout = layout.Without(w.From)
	}
	if w.adds() && !slices.Contains(layout.Voters, w.To) {
		layout = layout.With(w.To)
	}
	return ps.leaderAway(sh, layout, w.From)
}

// String describes the request.
func (w AdminRequest) String() string {
	switch w.Action {
	case pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER:
		return fmt.Sprintf("store %v to lead", w.To)
	case pdpb.ShardAction_SHARD_ACTION_ADD_REPLICA:
		return fmt.Sprintf("a replica on store %v", w.To)
	case pdpb.ShardAction_SHARD_ACTION_REMOVE_REPLICA:
		return fmt.Sprintf("no replica on store %v", w.From)
	}
	return fmt.Sprintf("a move from store %v to store %v", w.From, w.To)
}

// planRequests plans the requested changes. The placement filters apply to them too.
func planRequests(ps *pass) {
	for _, w := range ps.wishes {
		if sh := ps.Shard(w.Shard); sh != nil && !w.Granted(sh) {
			if i := ps.index(sh); ps.idle(i) {
				ps.grant(i, w)
			}
		}
	}
}

func (ps *pass) grant(i int, w AdminRequest) {
	sh := &ps.Shards[i]
	at := ps.Place(w.To)
	q := &placement.Question{Shard: sh, Staying: otherVoters(sh, w.From, nil), Urgent: true}
	switch {
	case w.To != 0 && at < 0:
		ps.say("there is no store %v", w.To)
	case w.adds() && sh.Peer(w.To) == nil && !ps.Admits(q, at):
		ps.say("store %v cannot take the replica", w.To)
		ps.show(func() []placement.Verdict { return []placement.Verdict{ps.HostVerdict(q, at)} })
	default:
		ps.add(i, w.layout(ps, sh), true, "requested by an administrator")
	}
}

func explainRequests(ps *pass, sh *cluster.ShardInfo) {
	for _, w := range ps.wishes {
		if w.Shard == sh.ID && !w.Granted(sh) {
			ps.say("an administrator requested %v", w)
			if i := ps.index(sh); ps.idle(i) {
				ps.grant(i, w)
			}
		}
	}
}
