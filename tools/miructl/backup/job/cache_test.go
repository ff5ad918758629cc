package job

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/accessfile"
	"github.com/miruvor/miruvor/tools/miructl/admin/admintest"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// pagesAndShop has a cache and a durable namespace.
func pagesAndShop() *pdpb.AccessPolicy {
	return &pdpb.AccessPolicy{Namespaces: []*pdpb.Namespace{
		{Name: "pages", Quota: &pdpb.Quota{Keys: 5, Eviction: pdpb.Eviction_EVICTION_ALLKEYS_LRU}}, {Name: "shop"},
	}}
}

func TestOnlyAnExcludedNamespaceThatIsNoCacheIsALoss(t *testing.T) {
	listed := &pdpb.ListNamespacesResponse{}
	for _, n := range pagesAndShop().Namespaces {
		listed.Namespaces = append(listed.Namespaces, &pdpb.NamespaceStatus{Namespace: n})
	}
	if got := durableAmong(listed, backup.Excluded{"absent", "pages", "shop"}); !slices.Equal(got, []string{"shop"}) {
		t.Errorf("got %q", got)
	}
}

func TestABackupThatMayLackTheLibrariesOfAnExcludedNamespaceIsIncomplete(t *testing.T) {
	policy := pagesAndShop()
	policy.Namespaces[0].Restoring = 1
	saved, err := accessfile.Encode(policy)
	check(t, err)
	c := &Create{Shortfalls: &exit.Shortfalls{}, Options: backup.Options{Excluded: backup.Excluded{"pages"}}}
	c.noteHalfRestored(backup.Attachments{backup.NamespacesAttachment: saved})
	admintest.ExpectExit(t, c.Shortfalls.Err("written"), exit.CodeIncomplete, "libraries of namespace pages")
}
