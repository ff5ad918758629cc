package health

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestContactsWithAnotherClusterAreReported(t *testing.T) {
	now := time.Unix(1000, 0)
	v := cluster.New(1, &pdpb.ClusterSettings{InitialStores: 3}, 1, now)
	expect := func(text string, want bool) {
		t.Helper()
		if all := fmt.Sprint(Issues(v.Inspect(now))); strings.Contains(all, text) != want {
			t.Errorf("contains %q: want %v in %s", text, want, all)
		}
	}
	expect("start 3 more", true)
	v.NoteForeignMember("store at a:1", 2, now)
	now = now.Add(time.Hour)
	expect("probably lost its data directory", true)
	expect("start 3 more", false)

	v.SetBootstrapped()
	expect("another cluster", false)
	v.NoteForeignDrivers("router at r:1", []*pdpb.ForeignDriver{{Addr: "p:1", Cluster: 2}}, now)
	expect("at p:1 belongs to another cluster, 0000000000000002, and is skipped by: router at r:1", true)
	v.NoteForeignDrivers("router at r:1", nil, now)
	expect("another cluster", false)

	const maxContacts = 256 // the view holds no more
	for i := range 2 * maxContacts {
		v.NoteForeignMember(fmt.Sprint("store at a:", i), 2, now)
	}
	expect(fmt.Sprintf("and %d more", maxContacts-maxMembersNamed), true)
}
