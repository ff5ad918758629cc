package shard

import "github.com/miruvor/miruvor/proto/kvpb"

// CheckLeading returns NOT_LEADER, with a hint, unless the replica leads in its own view. It
// neither asks the other members nor wakes the group.
func (r *Replica) CheckLeading() *kvpb.ErrorDetail {
	if r.Leads() {
		return nil
	}
	return r.notLeader()
}
