package schedule

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/operator"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/proto/metapb"
)

// maxForecast bounds how many operations a forecast lists.
const maxForecast = 10_000

// Forecast simulates the schedulers as if each operation, running ones first, finished at
// once. It returns the operations, the resulting loads, and whether it was cut off. It needs
// no controller.
func Forecast(in Input, running []*operator.Operation) (ops []*operator.Operation, after []placement.Account, cut bool) {
	picture := *in.Picture
	picture.Stores, picture.Shards = slices.Clone(picture.Stores), slices.Clone(picture.Shards)
	for _, op := range running {
		if picture.Shard(op.Shard) != nil {
			carryOut(&picture, op)
		}
	}
	in.Controller = operator.NewController()
	for len(ops) < maxForecast {
		in.Picture = &picture
		planned := Pass(in)
		if len(planned) == 0 {
			return ops, Accounts(in), false
		}
		for _, op := range planned {
			carryOut(&picture, op)
		}
		ops = append(ops, planned...)
	}
	return ops, Accounts(in), true
}

// Accounts is what stores carry, in the order of the picture.
func Accounts(in Input) []placement.Account { return placement.NewScene(in.Picture, in.Rules).Accounts }

// carryOut applies an operation to the picture.
func carryOut(p *cluster.Picture, op *operator.Operation) {
	sh := p.Shard(op.Shard)
	var peers []cluster.PeerInfo
	var hosts []ident.StoreID
	for _, id := range op.To.Voters {
		peer := cluster.PeerInfo{ID: ident.NewPeerID(id, 1, 1), Live: true, CaughtUp: true}
		if old := sh.Peer(id); old != nil {
			peer = *old
		}
		peer.Role = metapb.PeerRole_PEER_ROLE_VOTER
		peers, hosts = append(peers, peer), append(hosts, id)
	}
	sh.Peers, sh.Hosts, sh.Waiting = peers, hosts, nil
	if transferee := op.Transferee(sh); transferee != 0 {
		sh.Leader = sh.Peer(transferee).ID
	} else if sh.Peer(sh.Leader.Store()) == nil {
		sh.Leader = peers[0].ID
	}
}
