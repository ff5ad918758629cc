package adminview

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Condition is how close a shard is to an outage.
type Condition string

// The conditions of a shard, best first.
const (
	// Whole means that no voter of the shard is on a missing or disconnected store.
	Whole Condition = "ok"
	// Degraded: a voter is missing, and a majority remains.
	Degraded Condition = "degraded"
	// Electing means that the shard has no working leader, but still has the majority to elect one.
	Electing Condition = "electing"
	// Down: the shard serves no requests until its stores return or it is recovered.
	Down Condition = "down"
)

// Impact tells how the health issues of a cluster affect its clients.
//
// Impact treats a store as missing as soon as a health issue reports it missing. It does not wait for the store to be
// marked as disconnected, which takes the time set in store.disconnected-after.
type Impact struct {
	shards  []*pdpb.ShardStatus
	missing map[uint64]bool
	mode    string
}

// ImpactOf returns an Impact, which tells how the cluster's health issues affect the clients of the given shards.
func ImpactOf(status *pdpb.ClusterStatusResponse, shards []*pdpb.ShardStatus) Impact {
	m := Impact{shards: shards, missing: map[uint64]bool{}, mode: status.Mode}
	for _, issue := range status.Details {
		if issue.Kind == pdpb.FindingStoreMissing {
			m.missing[issue.Store] = true
		}
	}
	return m
}

// Missing reports whether the placement driver no longer hears from the store.
func (m Impact) Missing(store uint64) bool { return m.missing[store] }

// Condition returns how close a shard is to an outage.
func (m Impact) Condition(s *pdpb.ShardStatus) Condition {
	voters, present, led := m.count(s)
	switch {
	case s.Outage != "", voters > 0 && present <= voters/2:
		return Down
	case !led:
		return Electing
	case present < voters:
		return Degraded
	}
	return Whole
}

// count returns how many voters a shard has, how many of them are present, and whether the leader is present. A voter
// is absent if a health issue reports its store as missing, or if the shard's status shows it as disconnected.
func (m Impact) count(s *pdpb.ShardStatus) (voters, present int, led bool) {
	for _, peer := range s.GetRoute().GetPeers() {
		if peer.Role == metapb.PeerRole_PEER_ROLE_LEARNER {
			continue
		}
		voters++
		if !m.missing[peer.Store] && !disconnected(s, peer.Store) {
			present++
			led = led || peer.Id == s.Route.Leader
		}
	}
	return voters, present, led
}

func disconnected(s *pdpb.ShardStatus, store uint64) bool {
	return slices.ContainsFunc(s.Replicas, func(r *pdpb.ReplicaStatus) bool { return r.Store == store && !r.Connected })
}

// Clients describes in words how well the whole cluster serves its clients right now.
func (m Impact) Clients() string {
	if len(m.shards) == 0 {
		return "The cluster has no shards yet, so it serves no requests."
	}
	return m.describe(func(*pdpb.ShardStatus) bool { return true })
}

// describe says what clients can expect from the shards that the given function selects.
func (m Impact) describe(matches func(*pdpb.ShardStatus) bool) string {
	shards := map[Condition]int{}
	atRisk := 0
	for _, s := range m.shards {
		if !matches(s) {
			continue
		}
		condition := m.Condition(s)
		shards[condition]++
		if voters, present, _ := m.count(s); condition == Degraded && present-1 <= voters/2 {
			atRisk++
		}
	}
	of := func(n int) string { return fmt.Sprintf("%d of %s", n, plural.Of(len(m.shards), "shard")) }
	served, refused := "Reads and writes", ""
	if RefusesWrites(m.mode) {
		served, refused = "Reads", " All writes are refused."
	}
	switch {
	case shards[Down] == len(m.shards):
		return "Reads and writes fail for all keys."
	case shards[Down] > 0:
		return served + " fail for the keys of " + of(shards[Down]) + "." + refused
	case shards[Electing] > 0:
		return "Requests for the keys of " + of(shards[Electing]) + " wait for an election, and routers retry them." + refused
	case atRisk > 0:
		return served + " continue. " + of(atRisk) + " would stop if one more of their stores failed." + refused
	case shards[Degraded] > 0:
		return served + " continue, with fewer replicas in " + of(shards[Degraded]) + "." + refused
	}
	return served + " are served for all keys." + refused
}

// Explanation is a health issue together with its effect on clients.
type Explanation struct {
	Issue
	// Clients is what the issue means for clients; empty if that is not known.
	Clients string `json:"clients,omitempty"`
	// Cause is the underlying error, if the error is too long to include in the What field.
	Cause string `json:"cause,omitempty"`
	// Advice is further help for the administrator. It is shown after the issue's remedy.
	Advice string `json:"advice,omitempty"`
}

// Explain returns the given health issues, each with a description of its effect on clients. Issues that require
// action come first.
func (m Impact) Explain(issues []Issue) []Explanation {
	all := []Explanation{}
	for _, issue := range issues {
		all = append(all, m.explain(issue))
	}
	slices.SortStableFunc(all, func(a, b Explanation) int { return cmp.Compare(urgency(b.Issue), urgency(a.Issue)) })
	return all
}

func (m Impact) explain(issue Issue) Explanation {
	e := Explanation{Issue: issue}
	switch {
	case issue.Kind == pdpb.FindingTxnStuck:
		e.Clients = "Requests for the locked keys wait, and fail at their deadline. Shards with such keys cannot split, and no backup of one moment can begin."
		e.Advice = "The locks then end by themselves, and the transaction is applied in all its shards or in none."
	case issue.Outage:
		e.Clients = "Requests for the keys of these shards wait, and fail at their deadline."
	case issue.Kind == pdpb.FindingStoreMissing:
		e.Clients = m.ofStore(issue.Store)
	case issue.Kind == pdpb.FindingStoreLink:
		e.Clients = "A replica that is cut off from its leader does not count, so shards on both stores survive one failure less."
	case issue.Kind == pdpb.FindingRouterLink:
		e.Clients = "That router's requests to this store are slower, and fail unless another store relays them."
	case issue.Kind == pdpb.FindingRequestsTimeOut:
		e.Clients = "Some requests fail at their deadline. A write that has timed out may still take effect."
		e.Advice = "This entry ends 15 s after the last timeout."
	case issue.Kind == pdpb.FindingRouterLost:
		e.Clients = "If the router has ended, its clients must use another. If it runs, changes of users and quotas do not reach it."
	case issue.Kind == pdpb.FindingRouterRefused:
		e.Clients = "That router refuses its clients, or has exited. While authentication is off, one that lacks only the users refuses only credentials."
	case issue.Kind == pdpb.NoticeLimitRefusals:
		e.Clients = "Redis has no such limit, so the application may be stuck or lose work without reporting it."
		e.Advice = "This entry ends 5 minutes after the last refusal."
	}
	return e
}

func (m Impact) ofStore(store uint64) string {
	hosts := func(s *pdpb.ShardStatus) bool {
		return slices.ContainsFunc(s.GetRoute().GetPeers(), func(p *metapb.Peer) bool { return p.Store == store })
	}
	if !slices.ContainsFunc(m.shards, hosts) {
		return "Clients are not affected: the store has no replicas."
	}
	return m.describe(hosts)
}

func urgency(issue Issue) int {
	n := 0
	if issue.Todo != "" {
		n += 2
	}
	if issue.Outage {
		n++
	}
	return n
}
