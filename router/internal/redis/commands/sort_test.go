package commands_test

import (
	"testing"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Redis leaves two orders open, which are not drawn: ties under BY with ALPHA, and a set that is not sorted.
func sortGenerator() generator {
	keys := []string{"list", "set", "zset", "out", "w1", "w2", "w3"}
	return generator{keys, formsOf(`rpush list E...; sadd set E...; zadd zset N E N E; set W E; hset W f E; del W; lrange out 0 -1
		sort K; sort K OPTION...; sort K OPTION... ALPHA; sort K OPTION... store out; sort_ro K OPTION...; sort_ro K store out
		sort K BY OPTION...; sort K BY OPTION... store out; sort K by nosort OPTION... store out; sort nokey by nosort
		sort K limit x 1; sort K limit 1; sort K by; sort K other`, map[string][]string{
		"K": {"list", "set", "zset", "w1"}, "W": {"w1", "w2", "w3"},
		"E":      {"1", "2", "3", "1", "2", "3", "1", "2", "3", "10", "-1.5", "1e1", "''", "x"},
		"N":      {"0", "1", "2", "5", "-1"},
		"BY":     {"by w*", "by w*->f", "by w*->", "by none*"},
		"OPTION": {"asc", "DESC", "limit N N", "get #", "get w*", "get w*->f", "get w", "get *"},
	})}
}

func TestSortKeepsTheOrderOfItsInputWhereNothingElseDecides(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	resptest.Exchange(t, c, "rpush l c a d b; mset wc y wa y wb x; sort l by w* alpha", ":4 +OK *4 d b c a")
	resptest.Exchange(t, c, "zadd z 3 a 1 b 2 c; sort z by nosort; sort z by nosort desc limit 0 2", ":3 *3 b c a *2 a c")
	resptest.Exchange(t, c, "rpush long "+resptest.Numbered("e", 5000)+"; sort long by nosort limit 4000 2; sort long alpha desc limit 0 1",
		":5000 *2 e4000 e4001 *1 e999")
	resptest.Exchange(t, c, "command getkeys sort l get store store a store b", "*2 l b")
}

func TestSortNeedsTheRightToReadEachDerivedKey(t *testing.T) {
	store, g := resptest.NewStore(), guard.Open()
	g.Enforce(&pdpb.AccessPolicy{Revision: 1, Enabled: true, Users: []*pdpb.User{{
		Name: access.DefaultUser, Anonymous: true,
		Grants: []*pdpb.Grant{{Prefix: []byte("own"), Read: true, Write: true}, {Prefix: []byte("public"), Read: true}},
	}}})
	store.Data.Put("public1", "shown")
	store.Data.Put("secret1", "hidden")
	c := resptest.Dial(t, store, func(c *resp.Config) { c.Guard = g })
	resptest.Exchange(t, c, "sadd own 1; sort own get public*", ":1 *1 shown")
	for _, denied := range []string{"get secret*", "by secret*", "get secret*->f", "get missing*", "get secret* store own2", "store public2"} {
		resptest.Exchange(t, c, "sort own "+denied, "-NOPERM")
		resptest.Exchange(t, c, "eval return(redis.call(unpack(ARGV))) 0 sort own "+denied, "-NOPERM")
	}
	resptest.Exchange(t, c, "exists own2 public2", ":0")
}
