package client

import (
	"testing"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestARouterAcceptsOnlyEditsOfThePolicyThatItEnforces(t *testing.T) {
	enforced := &pdpb.AccessPolicy{Revision: 5, Enabled: true, Nonces: []uint64{55, 44}}
	for name, c := range map[string]struct {
		next     *pdpb.AccessPolicy
		accepted bool
	}{
		"the same":                  {enforced, true},
		"turned off":                {&pdpb.AccessPolicy{Revision: 6, Nonces: []uint64{66, 55, 44}}, true},
		"from before it was on":     {&pdpb.AccessPolicy{Revision: 4, Nonces: []uint64{44}}, false},
		"old, and edited since":     {&pdpb.AccessPolicy{Revision: 6, Nonces: []uint64{2, 1, 44}}, false},
		"with earlier passwords":    {&pdpb.AccessPolicy{Revision: 4, Enabled: true}, false},
		"edited":                    {&pdpb.AccessPolicy{Revision: 7, Enabled: true, Nonces: []uint64{77, 66, 55, 44}}, true},
		"another at this revision":  {&pdpb.AccessPolicy{Revision: 5, Enabled: true, Nonces: []uint64{1, 44}}, false},
		"another at a later one":    {&pdpb.AccessPolicy{Revision: 6, Enabled: true, Nonces: []uint64{2, 1, 44}}, false},
		"parted without a nonce":    {&pdpb.AccessPolicy{Revision: 5, Enabled: true, Nonces: []uint64{1, 55, 44}}, false},
		"off at this revision":      {&pdpb.AccessPolicy{Revision: 5, Nonces: []uint64{55, 44}}, false},
		"too late to tell":          {&pdpb.AccessPolicy{Revision: 5 + MaxNonces, Enabled: true}, true},
		"too late to tell, and off": {&pdpb.AccessPolicy{Revision: 5 + MaxNonces}, false},
	} {
		var f accessFence
		f.advance(&pdpb.RouteUpdate{Cluster: 1, Access: enforced})
		for range 2 {
			err := f.advance(&pdpb.RouteUpdate{Cluster: 1, Access: c.next})
			if (err == nil) != c.accepted || (f.lastRefusal() == "") != c.accepted {
				t.Errorf("%s: %v; the router reports %q", name, err, f.lastRefusal())
			}
		}
	}
}

func TestNoNumberOfEditsMakesARefusedPolicyAcceptable(t *testing.T) {
	var f accessFence
	f.advance(&pdpb.RouteUpdate{Access: &pdpb.AccessPolicy{Revision: 5, Enabled: true, Nonces: []uint64{555}}})
	for revision := range uint64(2 * MaxNonces) {
		if f.advance(&pdpb.RouteUpdate{Access: &pdpb.AccessPolicy{Revision: revision, Enabled: true, Nonces: []uint64{revision}}}) == nil {
			t.Fatalf("revision %d is accepted", revision)
		}
	}
}

func TestARouterKeepsThePromiseOfAMajorityWhileANewDriverDoesNotKnow(t *testing.T) {
	var f accessFence
	for i, c := range []struct {
		sent *bool
		want bool
	}{{nil, false}, {new(true), true}, {nil, true}, {new(false), false}, {nil, false}} {
		update := &pdpb.RouteUpdate{Cluster: 1, Access: &pdpb.AccessPolicy{MajoritySync: c.sent}}
		if err := f.advance(update); err != nil || update.Access.GetMajoritySync() != c.want {
			t.Errorf("update %d: got %v and %v, want %v", i, update.Access.GetMajoritySync(), err, c.want)
		}
	}
}
