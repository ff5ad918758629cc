package guard_test

import (
	"testing"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

func TestOnlyTheClientsOfANamespaceThatIsBeingRestoredAreRefused(t *testing.T) {
	for _, enabled := range []bool{true, false} {
		for i, want := range []kvpb.Reason{kvpb.Reason_REASON_NOT_READY, kvpb.Reason_REASON_UNSPECIFIED} {
			p := withGrants(withNamespaces(policy("secret", nil), ""), []string{"readwrite"})
			p.Enabled, p.Namespaces[0].Restoring = enabled, 5
			_, c := enforcing(p)
			c.Select([]string{p.Namespaces[i].Name}, nil, nil)
			key := access.NamespaceOf(p.Namespaces[i]).Database(0).Key([]byte("k"))
			expect(t, c, want, get(string(key)), put(string(key)))
			_, listing := c.Readable("test")
			scan := c.AuthorizeSpan("test", access.Read, guard.Span{Start: key, End: kvpb.PrefixEnd(key)})
			if listing.GetReason() != want || scan.GetReason() != want {
				t.Errorf("a listing of %s gets %v, and a scan %v; want %v", key, listing, scan, want)
			}
		}
	}
}
