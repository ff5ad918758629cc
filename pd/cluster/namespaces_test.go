package cluster

import (
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestTheUsageOfANamespaceIsTheTrafficOfAllRoutersAndTheLatestCount(t *testing.T) {
	w := formed(t)
	w.SetNamespaces(&pdpb.AccessPolicy{Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 7, Quota: &pdpb.Quota{StorageBytes: 100}}}})
	w.attach(&pdpb.RouterState{Instance: "a", Namespaces: []*pdpb.NamespaceUsage{{Id: 7, Counted: true, CountedMsAgo: 900, StorageBytes: 1, ReadsPerSecond: 2}}})
	w.attach(&pdpb.RouterState{Instance: "b", Namespaces: []*pdpb.NamespaceUsage{
		{Id: 7, Counted: true, CountedMsAgo: 100, StorageBytes: 100, ReadsPerSecond: 3},
		{Id: 6, Counted: true, StorageBytes: 5}, // an earlier namespace
	}})
	n := w.Namespaces(w.now)[0]
	if n.Usage.StorageBytes != 100 || n.Usage.ReadsPerSecond != 5 {
		t.Errorf("the usage is %v", n.Usage)
	}
	if in := w.Survey(w.now).Shard(ident.ShardID(n.Shard)).Split.Namespaces; len(in) != 1 || in[0].Bytes != 100 {
		t.Errorf("its shard has %+v", in)
	}
}

func TestTheHeatOfANamespaceIsItsRequestsAndTheExtraWorkOfTheStores(t *testing.T) {
	w := newWorld(t)
	w.form()
	w.namespaces.records = []*pdpb.Namespace{{Id: 7, Name: "shop"}}
	w.attach(&pdpb.RouterState{Instance: "a", Namespaces: []*pdpb.NamespaceUsage{{Id: 7, ReadsPerSecond: 2, WritesPerSecond: 3}}})
	w.stores[1].stats = &pdpb.StoreStats{Namespaces: []*pdpb.NamespaceWork{{Name: "removed", ExtraUnitsPerSecond: 9}, {Name: "shop", ExtraUnitsPerSecond: 600}}}
	if all := w.namespacesByHash(w.now); len(all) != 1 || all[0].Heat != 605 {
		t.Errorf("got %+v, want a heat of 605", all)
	}
}
