package console

import (
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// state is the description of the cluster that the console sends to the browser. web/src/types.ts has the same
// fields.
type state struct {
	SeenMs   int64                   `json:"seen_ms"`
	Cluster  adminview.Cluster       `json:"cluster"`
	Verdict  verdict                 `json:"verdict"`
	Issues   []adminview.Explanation `json:"issues"`
	Warnings []adminview.Issue       `json:"warnings,omitempty"`
	Notices  []adminview.Issue       `json:"notices,omitempty"`
	// HasRates says whether the request rates of stores and shards are known. It is false in the first seconds after
	// the console is opened, because a rate needs two samples.
	HasRates bool              `json:"has_rates"`
	Stores   []store           `json:"stores"`
	Shards   []shard           `json:"shards"`
	Running  []operation       `json:"running"`
	History  []operation       `json:"history"`
	Drains   []adminview.Drain `json:"drains"`

	details []adminview.Shard // the full description of each shard, in the order of the field Shards
}

type verdict struct {
	Health  string `json:"health"`
	Title   string `json:"title"`
	Clients string `json:"clients"`
}

// rates holds reads and writes per second.
type rates struct {
	Reads  float64 `json:"reads"`
	Writes float64 `json:"writes"`
}

// leaderLoad is the load of a shard, or of the shards that a store leads. Work is in request units per second.
type leaderLoad struct {
	rates
	Work float64 `json:"work"`
}

type store struct {
	adminview.Store
	leaderLoad
	Missing bool   `json:"missing"`
	Bytes   uint64 `json:"bytes"`
}

// shard has only those fields of adminview.Shard that the browser needs to draw the overview of all shards. It is
// kept small because a cluster can have thousands of shards.
type shard struct {
	ID        uint64              `json:"id"`
	First     uint32              `json:"first"`
	Last      uint32              `json:"last"`
	Leader    uint64              `json:"leader"`
	Stores    []uint64            `json:"stores"`
	Learners  []uint64            `json:"learners,omitempty"`
	Condition adminview.Condition `json:"condition"`
	Keys      uint64              `json:"keys"`
	Bytes     uint64              `json:"bytes"`
	leaderLoad
}

type operation struct {
	adminview.Operation
	Change adminview.Change `json:"change"`
	TookMs int64            `json:"took_ms"`
}

// stateOf builds the cluster state that the console shows, from the placement driver's responses and the request
// rates. The rates may be nil if they are not known.
func stateOf(a answers, hot *adminview.Hot, now time.Time) *state {
	health := adminview.HealthOf(a.status)
	issues, notes := health.Shown()
	impact := adminview.ImpactOf(a.status, a.shards.Shards)
	operations := adminview.OperationsOf(a.operations)
	s := &state{
		SeenMs:   now.UnixMilli(),
		Cluster:  adminview.ClusterOf(a.status),
		Verdict:  verdict{health.Health, health.Title(), impact.Clients()},
		Issues:   impact.Explain(issues),
		Warnings: health.Warnings,
		Notices:  notes,
		HasRates: hot != nil,
		Stores:   []store{},
		Shards:   []shard{},
		Running:  operationsOf(operations.Running),
		History:  operationsOf(operations.History),
		Drains:   operations.Drains,
	}
	if hot == nil {
		hot = &adminview.Hot{}
	}
	shardRates := ratesByID(hot.Shards)
	storeBytes := map[uint64]uint64{}
	for _, status := range a.shards.Shards {
		detail := adminview.ShardOf(status)
		s.details = append(s.details, detail)
		s.Shards = append(s.Shards, shardOf(status, &detail, impact.Condition(status), shardRates[detail.ID]))
		for _, replica := range detail.Replicas {
			storeBytes[replica.Store] += replica.Bytes
		}
	}
	storeRates := ratesByID(hot.Stores)
	for _, status := range a.stores.Stores {
		if id := status.GetStore().GetId(); status.GetStore().GetState() != metapb.StoreState_STORE_STATE_REMOVED {
			s.Stores = append(s.Stores, store{adminview.StoreOf(status), storeRates[id], impact.Missing(id), storeBytes[id]})
		}
	}
	return s
}

func shardOf(status *pdpb.ShardStatus, detail *adminview.Shard, condition adminview.Condition, traffic leaderLoad) shard {
	hashes := status.GetShard().GetRange()
	s := shard{
		ID: detail.ID, First: hashes.GetFirst(), Last: hashes.GetLast(), Leader: detail.LeaderStore, Stores: detail.Stores,
		Condition: condition, Keys: detail.Keys, Bytes: detail.Bytes, leaderLoad: traffic,
	}
	for _, peer := range status.GetRoute().GetPeers() {
		if peer.Role == metapb.PeerRole_PEER_ROLE_LEARNER {
			s.Learners = append(s.Learners, peer.Store)
		}
	}
	return s
}

func ratesByID(all []adminview.Traffic) map[uint64]leaderLoad {
	byID := make(map[uint64]leaderLoad, len(all))
	for _, t := range all {
		byID[t.ID] = leaderLoad{rates{tenths(t.Reads), tenths(t.Writes)}, tenths(t.Work)}
	}
	return byID
}

// tenths rounds to one decimal place, because further digits would only lengthen the JSON.
func tenths(x float64) float64 { return math.Round(x*10) / 10 }

func operationsOf(views []adminview.Operation) []operation {
	all := []operation{}
	for _, op := range views {
		all = append(all, operation{op, op.Change(), op.Took.Milliseconds()})
	}
	return all
}

// shard handles the browser's request for the details of one shard and its replicas. It answers from the cached state
// of the cluster.
func (c *Console) shard(call *call) *kvpb.ErrorDetail {
	id, d := call.pathID()
	if d != nil {
		return d
	}
	s, d := c.stateCache.get()
	if d != nil {
		return d
	}
	if s.state == nil {
		return kvpb.Detail(kvpb.Reason_REASON_NOT_READY, "this router has no response from a placement driver yet")
	}
	i := slices.IndexFunc(s.state.Shards, func(s shard) bool { return s.ID == id })
	if i < 0 {
		return invalid("there is no shard %d", id)
	}
	return call.reply(s.state.details[i])
}

func (c *call) pathID() (uint64, *kvpb.ErrorDetail) {
	text := c.r.PathValue("id")
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil || id == 0 {
		return 0, invalid("%.32q is no ID: give a positive number", text)
	}
	return id, nil
}
