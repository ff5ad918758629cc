package optimistic

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/collection"
)

func TestALoopOverACollectionNeedsFewFetches(t *testing.T) {
	const elements = 20_000
	member := func(i int) []any { return []any{fmt.Sprint("member:", i)} }
	field := func(i int) []any { return append(member(i), "value") }
	scored := func(i int) []any { return append(member(i), int(collection.FromFloat(float64(i)))) }
	for name, loop := range map[string]struct {
		fill, use       collection.Code
		element, lookup func(int) []any
		maxFetches      int
	}{
		"hget":      {collection.HSet, collection.HGet, field, member, 130},
		"hdel":      {collection.HSet, collection.HDel, field, member, 130},
		"sismember": {collection.SAdd, collection.SIsMember, member, member, 130},
		"zscore":    {collection.ZAdd, collection.ZScore, scored, member, 70},
		"zrank":     {collection.ZAdd, collection.ZRank, scored, member, 130},
		"lindex":    {collection.RPush, collection.LIndex, member, func(i int) []any { return []any{i} }, 130},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			c := newCluster(t)
			var args []any
			for i := range elements {
				args = append(args, loop.element(i)...)
			}
			c.data.Do(opOn("a", loop.fill, args...))
			for _, size := range []struct{ lookups, maxFetches int }{{5, 5}, {1000, loop.maxFetches}} {
				fetches := 0
				c.instead = func(r *kvpb.Request) *transact.Result {
					if r.GetFetchNodes() != nil {
						fetches++
					}
					return nil
				}
				var requests []*kvpb.Request
				for i := range size.lookups {
					requests = append(requests, opOn("a", loop.use, loop.lookup(i*7919%elements)...))
				}
				if err := <-c.start("a", sends(requests...)); err != nil || fetches == 0 || fetches > size.maxFetches {
					t.Errorf("%d calls of %s took %d fetches: %v", size.lookups, name, fetches, err)
				}
			}
		})
	}
}
