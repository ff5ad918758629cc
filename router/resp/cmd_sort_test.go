package resp_test

import (
	"testing"

	"github.com/miruvor/miruvor/internal/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/guard"
	"github.com/miruvor/miruvor/router/resp"
)

func TestSortNeedsTheRightToReadEachDerivedKey(t *testing.T) {
	store, g := newFakeStore(), guard.Open()
	g.Enforce(&pdpb.AccessPolicy{Revision: 1, Enabled: true, Users: []*pdpb.User{{
		Name: access.DefaultUser, Anonymous: true,
		Grants: []*pdpb.Grant{{Prefix: []byte("own"), Read: true, Write: true}, {Prefix: []byte("public"), Read: true}},
	}}})
	store.data.Put("public1", "shown")
	store.data.Put("secret1", "hidden")
	c := dialNew(t, store, func(c *resp.Config) { c.Guard = g })
	exchange(t, c, "sadd own 1; sort own get public*", ":1 *1 shown")
	for _, denied := range []string{"get secret*", "by secret*", "get secret*->f", "get missing*", "get secret* store own2", "store public2"} {
		exchange(t, c, "sort own "+denied, "-NOPERM")
		exchange(t, c, "eval return(redis.call(unpack(ARGV))) 0 sort own "+denied, "-NOPERM")
	}
	exchange(t, c, "exists own2 public2", ":0")
}
