package guard_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// openWatches opens watches until one is refused, and returns how to release the others.
func openWatches(t *testing.T, c *guard.Caller, refusal string) (releases []func()) {
	t.Helper()
	for range 100 {
		release, d := c.OpenWatch("watch")
		if d == nil {
			releases = append(releases, release)
			continue
		}
		if d.Reason != kvpb.Reason_REASON_BUSY || !strings.Contains(d.Message, refusal) {
			t.Errorf("the refusal is %v, want %q", d, refusal)
		}
		break
	}
	return releases
}

func TestAQuotaBoundsOpenWatches(t *testing.T) {
	for name, test := range map[string]struct {
		user, cluster uint64
		routers, want int
		open          bool
		refusal       string
	}{
		"no quota":      {want: 100},
		"user":          {user: 3, cluster: 4, want: 3, refusal: "user ann has reached its quota of 3 watches"},
		"cluster":       {user: 3, cluster: 2, want: 2, refusal: "the cluster"},
		"without users": {cluster: 2, open: true, want: 2, refusal: "the cluster"},
		"four routers":  {user: 5, routers: 4, want: 2, refusal: "this router allows 2"},
	} {
		t.Run(name, func(t *testing.T) {
			p := policy("secret", &pdpb.Quota{Watches: test.user})
			p.Quota, p.Enabled = &pdpb.Quota{Watches: test.cluster}, !test.open
			g, c := enforcing(p)
			g.ShareAmong(test.routers)
			for range 2 { // neither a released watch nor a refused one counts
				releases := openWatches(t, c, test.refusal)
				if len(releases) != test.want {
					t.Fatalf("%d watches, want %d", len(releases), test.want)
				}
				for _, release := range releases {
					release()
				}
			}
			if c.Metered() {
				t.Error("a quota of watches makes the router measure requests")
			}
		})
	}
}

func TestANewQuotaCountsTheOpenWatches(t *testing.T) {
	g, c := enforcing(policy("secret", nil))
	before := len(openWatches(t, c, ""))
	g.Enforce(policy("secret", &pdpb.Quota{Watches: uint64(before + 1)}))
	if more := len(openWatches(t, connect(g), "user ann")); more != 1 {
		t.Errorf("%d more watches on another connection, want 1", more)
	}
}
