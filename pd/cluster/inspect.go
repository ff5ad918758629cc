package cluster

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Inspector is the read-only access to a view that pd/health gets. Its methods return facts, which are plain
// values. Whether a fact is an issue, and what an administrator should do about it, is for pd/health to say.
//
// An Inspector describes one instant. Use it under the view's lock, and only until the view changes. The
// protobuf messages in its results are shared with the view, and must not be modified.
type Inspector struct{ readiness }

// Inspect returns the inspector for the given instant.
func (v *View) Inspect(now time.Time) Inspector { return Inspector{v.readinessAt(now)} }

// Now returns the instant that the inspector describes.
func (in Inspector) Now() time.Time { return in.now }

// TermFacts describes the leadership term of this placement driver.
type TermFacts struct {
	Cluster ident.ClusterID
	Age     time.Duration
	// Bootstrapped is set once all initial shards are recorded.
	Bootstrapped bool
	// TakingOver is set while running stores may not have reported to this driver yet.
	TakingOver bool
	// Stores counts the stores that were not removed. The field Reported counts how many of them have reported in
	// this term.
	Stores, Reported int
}

// Term describes the current term.
func (in Inspector) Term() TermFacts {
	v := in.view
	f := TermFacts{Cluster: v.cluster, Age: in.now.Sub(v.began), Bootstrapped: v.bootstrapped, TakingOver: v.takingOver(in.now)}
	f.Reported, f.Stores = v.reported()
	return f
}

// BootstrapFacts describes the stores of a cluster that has no shards yet.
type BootstrapFacts struct {
	Settings *pdpb.ClusterSettings
	Running  int
	// OverLimit lists the running stores that would not accept ReplicasPerStore replicas.
	OverLimit        []ident.StoreID
	ReplicasPerStore int
	// MayHaveLostData is set if members of another cluster expect their placement driver here.
	MayHaveLostData bool
}

// Bootstrap describes what the initial shards wait for.
func (in Inspector) Bootstrap() BootstrapFacts {
	running := in.view.RunningStores(in.now)
	f := BootstrapFacts{Settings: in.view.settings, Running: len(running), MayHaveLostData: in.view.MayHaveLostData()}
	f.ReplicasPerStore, f.OverLimit = in.view.OverLimit(running)
	return f
}

// Contacts lists the recent calls between this cluster and others, in no order.
func (in Inspector) Contacts() (all []Contact) {
	for c, at := range in.view.contacts {
		if !in.view.contactExpired(at, in.now) {
			all = append(all, c)
		}
	}
	return all
}

// DurabilityFacts describes how far the stores have followed a change of wal.sync, raft.log or reads.lease.
type DurabilityFacts struct {
	Plan *metapb.DurabilityPlan
	// Certain is the durability that clients can rely on now.
	Certain *metapb.Durability
	// Unconfirmed lists the stores that are not known to follow the plan. Unmoved lists the stores that must restart
	// to move their Raft logs between memory and disk.
	Unconfirmed, Unmoved []ident.StoreID
	// Unrecorded lists the stores that run with durability settings of which etcd has lost the record.
	// UnrecordedLeases does the same for reads.lease.
	Unrecorded, UnrecordedLeases []ident.StoreID
	// LeasesChanging is set while reads.lease changes to LeasesTarget.
	LeasesChanging, LeasesTarget bool
}

// Durability describes the plan for the durability.
func (in Inspector) Durability() DurabilityFacts {
	d := in.view.Durability()
	return DurabilityFacts{
		Plan:             d.Plan(),
		Certain:          d.Certain(),
		Unconfirmed:      d.unconfirmed(),
		Unmoved:          d.unmoved(),
		Unrecorded:       slices.DeleteFunc(d.ahead(), d.differsOnlyInLeases),
		UnrecordedLeases: d.Leases().lost(),
		LeasesChanging:   d.Leases().stage().IsChanging(),
		LeasesTarget:     d.Leases().Target(),
	}
}

// NamespaceFacts describes the namespaces.
type NamespaceFacts struct {
	Records []*pdpb.Namespace
	// Usage has an entry for the ID of each record.
	Usage map[uint64]*pdpb.NamespaceUsage
	// Blocked is set if existing keys have the prefixes that databases and namespaces need.
	Blocked bool
}

// Namespaces describes the namespaces and their usage.
func (in Inspector) Namespaces() NamespaceFacts {
	v := in.view
	_, key := v.checkedKeyspaces()
	return NamespaceFacts{
		Records: slices.Clone(v.namespaces.records),
		Usage:   v.namespaceUsage(in.now),
		Blocked: key != nil && v.namespaces.state == pdpb.KeyspaceState_KEYSPACE_STATE_CHECKING,
	}
}

// IgnoringQuotas names the processes whose release is too old to enforce storage quotas. It returns nil if the
// cluster has no such quotas.
func (in Inspector) IgnoringQuotas() []string {
	if !in.view.hasStorageQuotas {
		return nil
	}
	return in.view.TooOldForStorageQuotas()
}
