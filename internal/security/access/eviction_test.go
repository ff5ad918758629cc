package access_test

import (
	"sync"
	"testing"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Only the race detector sees a write to the stored policy.
func TestAnOlderClientKeepsTheEvictionAndDoesNotWriteTheStoredPolicy(t *testing.T) {
	stored := &pdpb.AccessPolicy{Namespaces: []*pdpb.Namespace{
		{Name: "pages", Quota: &pdpb.Quota{Keys: 1, Eviction: pdpb.Eviction_EVICTION_ALLKEYS_LRU}},
		{Name: "shop", Quota: &pdpb.Quota{Keys: 1}},
	}}
	var editing sync.WaitGroup
	editing.Go(func() { access.KeepEviction(&pdpb.AccessPolicy{Namespaces: stored.Namespaces}, stored) })
	next := &pdpb.AccessPolicy{Namespaces: []*pdpb.Namespace{{Name: "pages", Quota: &pdpb.Quota{Keys: 2}}, {Name: "shop", Quota: &pdpb.Quota{Keys: 2}}}}
	access.KeepEviction(next, stored)
	editing.Wait()
	if !access.Evicts(next.Namespaces[0].Quota) || access.Evicts(next.Namespaces[1].Quota) {
		t.Errorf("got %v", next)
	}
}
