package spread

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/text/plural"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write/layout"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// Plan says what spreading a namespace would change.
type Plan struct {
	Namespace string `json:"namespace"`
	Keys      uint64 `json:"keys"`
	Bytes     uint64 `json:"bytes"`
	OldPrefix string `json:"old_prefix"`
	NewPrefix string `json:"new_prefix"`
	// AtSwitch is what clients notice once, and Afterwards what gets slower or smaller for good.
	AtSwitch   []string `json:"at_switch"`
	Afterwards []string `json:"afterwards"`
	// FullKeyGrants and FullKeyClients use the old prefix, and so stop working.
	FullKeyGrants  []string `json:"full_key_grants"`
	FullKeyClients []string `json:"full_key_clients"`
	// Excesses are the commands of the last day that a limit would refuse.
	Excesses []Excess `json:"excesses"`
	// RangeUses are the calls of the last day that would involve every shard.
	RangeUses []RangeUse `json:"range_uses"`
	// KeyUses are those that use keys together as job queues do, and would involve several shards.
	KeyUses []RangeUse `json:"key_uses"`
	// Limits are those that only spread keys have.
	Limits []string `json:"limits"`
}

// Excess is a [pdpb.LimitExcess].
type Excess struct {
	Command   string `json:"command"`
	Limit     string `json:"limit"`
	Allowed   uint64 `json:"allowed"`
	Largest   uint64 `json:"largest"`
	Count     uint64 `json:"count"`
	LastMsAgo uint64 `json:"last_ms_ago"`
}

// RangeUse is a [pdpb.RangeUse].
type RangeUse struct {
	Kind      string `json:"kind"`
	Count     uint64 `json:"count"`
	LastMsAgo uint64 `json:"last_ms_ago"`
}

// MakePlan changes nothing. It fails if the namespace cannot be spread now.
func MakePlan(ctx context.Context, c *admin.Cluster, status *pdpb.NamespaceStatus) (Plan, error) {
	if err := access.CheckEtcd(&pdpb.Namespace{Name: status.Namespace.Name, Etcd: status.Namespace.Etcd, Spread: true}); err != nil {
		return Plan{}, exit.Negative(err)
	}
	var policy *pdpb.AccessPolicy
	var shards *pdpb.ListShardsResponse
	err := c.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) (err error) {
		if policy, err = pd.GetAccess(ctx); err != nil {
			return c.Explain(err)
		}
		if shards, err = pd.ListShards(ctx); err != nil {
			return c.Explain(err)
		}
		return nil
	})
	if err != nil {
		return Plan{}, err
	}
	n := status.Namespace
	other := slices.IndexFunc(policy.GetNamespaces(), func(o *pdpb.Namespace) bool { return o.Id != n.Id && o.Spreading != nil && !o.Removing })
	switch {
	case n.Removing:
		return Plan{}, exit.Negative(admin.BeingRemoved(n))
	case other >= 0:
		return Plan{}, exit.Refusal(fmt.Errorf("one namespace is spread at a time: first finish miructl namespace spread %s", policy.Namespaces[other].Name))
	}
	p := planOf(status, policy)
	p.Limits = describeLimits(len(shards.Shards))
	return p, nil
}

func describeLimits(shards int) (lines []string) {
	const boundBytes = 50 // of each bound, with the prefix of its namespace
	for _, l := range layout.Limits() {
		line := fmt.Sprintf("%s: %s %s", l.Calls, humanize.Comma(int64(l.Allowed)), l.Unit)
		if l == layout.RangeCopies {
			ranges := min(command.MaxRanges, layout.MostRanges(shards, 2*boundBytes))
			line += fmt.Sprintf("; on %s, that allows %s ranges of short keys", plural.Of(shards, "shard"), humanize.Comma(int64(ranges)))
		}
		lines = append(lines, line)
	}
	return lines
}

// CheckRoom fails if the copy may not fit on the disks. It checks only before the first run, because the copy that an
// interrupted one has left takes an unknown part of the space.
func (p Plan) CheckRoom(ctx context.Context, c *admin.Cluster, status *pdpb.NamespaceStatus) error {
	if status.Namespace.Spreading != nil {
		return nil
	}
	return c.CheckRoom(ctx, admin.Growth{Layout: keyspace.Namespace{Name: p.Namespace, Spread: true}, Bytes: int64(p.Bytes)})
}

func planOf(status *pdpb.NamespaceStatus, policy *pdpb.AccessPolicy) Plan {
	old := keyspace.Namespace{Name: status.Namespace.Name}
	p := Plan{
		Namespace: old.Name, Keys: status.Usage.GetKeys(), Bytes: status.Usage.GetStorageBytes(),
		OldPrefix: string(old.Prefix()), NewPrefix: string(old.OtherLayout().Prefix()),
		AtSwitch: []string{
			"requests wait, usually for less than a second; if the placement drivers fail just then, until one leads again",
			"versions and ETags rise, so a WATCH or a write that compares an earlier one fails",
			"a lock that is released by its version stays until its TTL",
			"if the switch is interrupted, requests wait for 6 s or more, which can end locks and elections",
			"Redis connections with subscriptions or tracking are closed, and watches start again with the state",
			"open snapshots end, and a running import or export of the namespace fails",
		},
		Afterwards: []string{
			"a short scan no longer shows one state: read from a snapshot, or compare the range in a transaction",
			"a watch keeps the order of changes, and whole transactions, only within a {tag}",
			"scripts, MULTI and commands with several keys are slower, unless the keys share a {tag}",
			"a snapshot or a compared range without a {tag} counts once for each shard towards a quota of requests",
			"pipelines keep their order, which makes those over many keys slower; SCAN and KEYS ask every shard",
		},
		FullKeyGrants: []string{}, FullKeyClients: append([]string{}, status.Usage.GetFullKeyClients()...),
		Excesses: []Excess{}, RangeUses: []RangeUse{}, KeyUses: []RangeUse{},
	}
	p.addRecentCalls(status.Usage)
	if status.IsolatedIn != nil {
		p.Afterwards = append(p.Afterwards, "the namespace shares all shards with others, and its own shard stays")
	}
	for _, u := range policy.Users {
		p.addGrants("user "+u.Name, u.Grants)
	}
	for _, r := range policy.Roles {
		p.addGrants("role "+r.Name, r.Grants)
	}
	return p
}

func (p *Plan) addRecentCalls(usage *pdpb.NamespaceUsage) {
	for _, e := range usage.GetSpreadExcesses() {
		p.Excesses = append(p.Excesses, Excess{e.Command, e.Limit, e.Allowed, e.Largest, e.Count, e.LastMsAgo})
	}
	for _, use := range usage.GetSpreadRangeUses() {
		uses := &p.RangeUses
		if layout.IsKeyUse(use.Kind) {
			uses = &p.KeyUses
		}
		*uses = append(*uses, RangeUse{use.Kind, use.Count, use.LastMsAgo})
	}
	slices.SortFunc(p.Excesses, func(a, b Excess) int { return cmp.Or(cmp.Compare(a.Command, b.Command), cmp.Compare(a.Limit, b.Limit)) })
	for _, uses := range [][]RangeUse{p.RangeUses, p.KeyUses} {
		slices.SortFunc(uses, func(a, b RangeUse) int { return cmp.Compare(a.Kind, b.Kind) })
	}
}

func (p *Plan) addGrants(owner string, grants []*pdpb.Grant) {
	old := []byte(p.OldPrefix)
	for i, text := range access.DescribeGrants(grants) {
		g := grants[i]
		if access.RightsOf(g) != 0 && (bytes.HasPrefix(g.Prefix, old) || (keyspace.InOneShard(g.Prefix) && bytes.HasPrefix(old, g.Prefix))) {
			p.FullKeyGrants = append(p.FullKeyGrants, owner+": "+text)
		}
	}
}
