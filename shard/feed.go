package shard

import "github.com/miruvor/miruvor/proto/kvpb"

// CheckLeading returns nil if the replica believes that it is the leader. Otherwise it returns NOT_LEADER with a hint
// at the leader. It neither asks the other members nor wakes a quiesced group.
func (r *Replica) CheckLeading() *kvpb.ErrorDetail {
	if r.Leads() {
		return nil
	}
	return r.notLeader()
}
