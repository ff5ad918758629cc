package commands_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// The sequences that compare database 0 with Redis also run in the other kinds of keyspaces, and in
// pipelines. The guard has no users, so only the translation keeps the commands in their namespace.
func TestEveryKindOfKeyspaceMatchesRedis(t *testing.T) {
	slowtest.Skip(t)
	redis := redistest.Redis70(t)
	seeds := 2
	if testing.Short() {
		seeds = 1
	}
	for n, k := range []keyspace.Keyspace{{DB: 5}, resptest.Shop.Database(0), resptest.Wiki.Database(3)} {
		t.Run(string(k.Prefix()), func(t *testing.T) {
			store := resptest.NewStore()
			_, addr := resptest.Serve(t, store, func(c *resp.Config) { c.Guard, c.Namespace = resptest.GuardWithNamespaces(), k.Namespace.Name })
			for seed := range uint64(seeds) {
				for i, steps := range sequencesOf(10*seed + uint64(n)) {
					theirs, ours := redistest.Dial(t, redis), redistest.Dial(t, addr)
					for _, c := range []*redistest.Conn{theirs, ours} {
						resptest.Run(c, fmt.Sprintf("hello %d; flushall; select %d", 2+seed%2, k.DB))
					}
					if steps = redistest.InDatabase(k.DB, steps); (i+n+int(seed))%2 == 0 || (k.Namespace.OneShard() && seed == 0) {
						redistest.RunPipelined(t, theirs, ours, steps)
					} else {
						redistest.Run(t, theirs, ours, steps)
					}
					resptest.ExpectOnlyKeysOf(t, store, k.Namespace)
				}
			}
		})
	}
}

func sequencesOf(seed uint64) [][]redistest.Step {
	all := [][]redistest.Step{
		redistest.Sequence(seed, 300), redistest.Transactions(seed, 150), redistest.TransactionsOverAnyKeys(seed, 150), redistest.Databases(seed, 500),
	}
	for _, name := range slices.Sorted(maps.Keys(generators)) {
		g := generators[name]()
		all = append(all, redistest.ThreeWays(seed, 120, g.keys, g.draw, resptest.NotInScriptsOfRedis70...))
	}
	return all
}
