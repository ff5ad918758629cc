package cli

import (
	"testing"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// pagesAndShop has a cache and a durable namespace.
func pagesAndShop() *pdpb.AccessPolicy {
	return &pdpb.AccessPolicy{Namespaces: []*pdpb.Namespace{
		{Name: "pages", Quota: &pdpb.Quota{Keys: 5, Eviction: pdpb.Eviction_EVICTION_ALLKEYS_LRU}}, {Name: "shop"},
	}}
}

func TestOnlyAChangedQuotaOfACacheWarnsOfDeletions(t *testing.T) {
	after := pagesAndShop()
	after.Namespaces[1].Quota = &pdpb.Quota{Keys: 1}
	if changesQuotaOfCache(pagesAndShop(), after) {
		t.Error("the quota of a durable namespace counts")
	}
	after.Namespaces[0].Quota.Keys++
	if !changesQuotaOfCache(pagesAndShop(), after) {
		t.Error("the quota of a cache does not count")
	}
}
