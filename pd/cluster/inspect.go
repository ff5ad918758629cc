package cluster

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Inspector gives package pd/health read-only access to a View. Its methods return plain facts. pd/health decides which
// facts are issues, and what an administrator should do.
//
// An Inspector describes one instant. Use it under the View's lock, and only until the View changes. Do not modify
// the protobuf messages in its results, because the View shares them.
type Inspector struct {
	readiness

	links BrokenLinks
}

// Inspect returns read-only access to the view as of the given time, for the health checks.
func (v *View) Inspect(now time.Time) Inspector {
	return Inspector{v.readinessAt(now), v.brokenLinks(now)}
}

// Now returns the instant that the inspector describes.
func (in Inspector) Now() time.Time { return in.now }

// TermFacts describes the leadership term of this placement driver.
type TermFacts struct {
	Cluster ident.ClusterID
	Age     time.Duration
	// Bootstrapped is set once etcd has the records of all initial shards.
	Bootstrapped bool
	// TakingOver is set while this driver has only just become leader, and still waits for the first report of some
	// store.
	TakingOver bool
	// Stores counts the stores that were not removed. Reported counts those of them that have reported since this
	// driver became leader.
	Stores, Reported int
}

// Term describes this placement driver's current term as leader.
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
	// OverLimit lists the running stores whose --max-replicas is below ReplicasPerStore. ReplicasPerStore is the most
	// replicas that the initial shards would put on one store.
	OverLimit        []ident.StoreID
	ReplicasPerStore int
	// MayHaveLostData is set if this driver seems to have lost its data and created a new cluster. The sign is that
	// stores or routers call it with another cluster ID.
	MayHaveLostData bool
}

// Bootstrap returns the facts that explain why the cluster's initial shards have not been created yet.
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
	Plan    *metapb.DurabilityPlan
	Certain *metapb.Durability
	// Unconfirmed lists the stores that have not confirmed the current revision of Plan. Unmoved lists the stores
	// that must restart to move their Raft logs between memory and disk.
	Unconfirmed, Unmoved []ident.StoreID
	// Unrecorded lists the stores whose durability settings are newer than those in etcd, for example because etcd
	// was restored from a backup. UnrecordedLeases lists the stores whose value of reads.lease is newer than that in
	// etcd.
	Unrecorded, UnrecordedLeases []ident.StoreID
	// LeasesChanging is set while a change of the setting reads.lease is under way. LeasesTarget is the requested
	// value.
	LeasesChanging, LeasesTarget bool
}

// Durability describes the durability settings, and how far the stores have followed a change to them.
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

// NamespaceFacts holds what the health checks need to know about the cluster's namespaces.
type NamespaceFacts struct {
	Records []*pdpb.Namespace
	// Usage holds the size and traffic of each namespace, by namespace ID.
	Usage map[uint64]*pdpb.NamespaceUsage
	// Blocked is true if databases and namespaces cannot be enabled, because an existing key uses a prefix that they
	// need, such as "__db:".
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
