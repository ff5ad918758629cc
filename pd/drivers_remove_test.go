package pd

import (
	"testing"

	"github.com/miruvor/miruvor/pd/meta/etcd"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestARemovalLeavesAQuorumOfDrivers(t *testing.T) {
	members := []etcd.Member{{Name: "a", Serves: true}, {Name: "b", Serves: true}, {Name: "c"}}
	for _, c := range []struct {
		members int
		name    string
		replace bool
		refusal string
	}{
		{3, "c", false, ""},
		{3, "c", true, ""},
		{2, "b", false, ""},
		{3, "a", false, "first start or remove c"},
		{2, "b", true, "b runs"},
		{1, "a", false, "the only placement driver"},
		{3, "", false, "the cluster has a, b, c"},
	} {
		leaving, err := planRemoval(members[:c.members], &pdpb.RemoveDriverRequest{Name: c.name, Replace: c.replace}, &pdpb.RemoveDriverResponse{})
		if c.refusal != "" {
			wantError(t, err, c.refusal)
		} else if err != nil || leaving.Name != c.name {
			t.Errorf("%+v: removes %q, %v", c, leaving.Name, err)
		}
	}
}
