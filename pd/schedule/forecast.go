package schedule

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/proto/metapb"
)

// Forecast previews what the schedulers would do. It treats the running operations as finished. It then runs the
// schedulers repeatedly, as if each new operation finished at once.
//
// It returns the new operations and the final load of each store. The last result is true if the preview was cut
// short at maxForecast operations. Input.Controller is ignored.
func Forecast(in Input, running []*operation.Operation) (ops []*operation.Operation, after []placement.Account, cut bool) {
	ops, end, cut := forecast(finish(in, running), maxForecast)
	return ops, Accounts(end), cut
}

// forecast returns the operations that the schedulers would start in at most so many passes, and their input afterwards.
func forecast(in Input, passes int) (ops []*operation.Operation, end Input, cut bool) {
	in.History = nil // it would not learn that a child of a split has moved
	for ; passes > 0 && len(ops) < maxForecast; passes-- {
		planned := Pass(in)
		if len(planned) == 0 {
			return ops, in, false
		}
		in = finish(in, planned)
		ops = append(ops, planned...)
	}
	return ops, in, true
}

// finish returns a copy of the input in which the operations have finished, and none runs.
func finish(in Input, ops []*operation.Operation) Input {
	survey := *in.Survey
	survey.Stores, survey.Shards = slices.Clone(survey.Stores), slices.Clone(survey.Shards)
	for _, op := range ops {
		if survey.Shard(op.Shard) != nil {
			carryOut(&survey, op)
		}
	}
	in.Survey, in.Controller = &survey, operation.NewController()
	return in
}

// Accounts returns the load of each store, in the order of Survey.Stores.
func Accounts(in Input) []placement.Account {
	return placement.NewPlanContext(in.Survey, in.Rules).Accounts
}

// carryOut simulates an operation: it changes the given survey of the cluster as if the operation had finished.
func carryOut(survey *cluster.Survey, op *operation.Operation) {
	sh := survey.Shard(op.Shard)
	var peers []cluster.PeerInfo
	var hosts []ident.StoreID
	for _, id := range op.To.Voters {
		peer := cluster.PeerInfo{ID: ident.NewPeerID(id, 1, 1), Live: true, CaughtUp: true}
		if old := sh.Peer(id); old != nil {
			peer = *old
		} else if store := survey.Store(id); store != nil {
			store.AvailableBytes -= min(store.AvailableBytes, sh.Bytes)
		}
		peer.Role = metapb.PeerRole_PEER_ROLE_VOTER
		peers = append(peers, peer)
		hosts = append(hosts, id)
	}
	for i := range sh.Peers {
		if store := survey.Store(sh.Peers[i].Store()); store != nil && !op.To.Has(store.ID) {
			store.AvailableBytes += sh.Bytes
			store.DiskLow = store.DiskLow && store.AvailableBytes < store.TightBytes
		}
	}
	sh.Peers = peers
	sh.Hosts = hosts
	sh.Waiting, sh.Departed, sh.Joint = nil, nil, false
	if transferee := op.Transferee(sh); transferee != 0 {
		sh.Leader = sh.Peer(transferee).ID
	} else if sh.Peer(sh.Leader.Store()) == nil {
		sh.Leader = peers[0].ID
	}
}
