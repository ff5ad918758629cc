package e2e

import (
	"net"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

func TestEndToEndKeysArriveByMigrateAndLeaveByDump(t *testing.T) {
	if testing.Short() {
		t.Skip("package commands tests the same over a fake router")
	}
	source, back := redis.Options{Addr: redistest.Redis(t)}, redis.Options{Addr: redistest.Redis(t)}
	ours := redis.Options{Addr: startCluster(t, 3, 4).router.redis}
	host, port, _ := net.SplitHostPort(ours.Addr)
	from, via, to := inDatabase(source, 0), inDatabase(ours, 0), inDatabase(back, 0)
	defer from.Close()
	defer via.Close()
	defer to.Close()
	ctx := t.Context()
	check := func(cmd redis.Cmder) {
		t.Helper()
		if err := cmd.Err(); err != nil {
			t.Fatalf("%s: %v", cmd.Name(), err)
		}
	}
	check(from.Eval(ctx, applicationData, nil, 100))
	keys := []string{"page:7", "cache:7", "tags:7", "recent:7", "events", "large:list", "large:hash", "large:set", "large:zset", "large:stream"}
	for _, key := range keys {
		check(from.Do(ctx, "migrate", host, port, key, 0, 60000, "copy"))
		check(to.Restore(ctx, key, max(0, via.PTTL(ctx, key).Val()), via.Dump(ctx, key).Val()))
		check(from.Move(ctx, key, 1))
	}
	// The source keeps only the chosen keys, because some of the others are about to expire.
	check(from.FlushDB(ctx))
	check(from.Do(ctx, "swapdb", 0, 1))
	expectSameData(t, source, ours)
	expectSameData(t, source, back)
}
