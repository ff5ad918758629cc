package optimistic

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

func TestRoundsRenameAsTheShardWould(t *testing.T) {
	compareRoundsWithShard(t, []string{"a", "{a}b", "{a}c"}, 9, func(r *rand.Rand, keys []string) *kvpb.Request {
		if r.IntN(4) > 0 {
			return randomRequest(r, keys)
		}
		order := r.Perm(len(keys))
		return opOn(keys[order[0]], collection.Rename, keys[order[1]])
	})
}

func TestAnExpiryThatPassesBeforeTheCommitFollowsARename(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t)
		c.data.Do(pushMany("a", 500))
		c.data.Put("{a}b", "old")
		soon := write.Write{Op: command.Expire, Expiry: expiryAt(uint64(time.Now().UnixMilli() + 1))}
		err := <-c.start("a", func(tx *Tx) error {
			defer time.Sleep(2 * time.Millisecond) // on the fake clock
			return sends(opOn("a", collection.RPop), writeOn("a", soon), opOn("{a}b", collection.Rename, "a"), opOn("{a}b", collection.RPush, "x"))(tx)
		})
		if err != nil || c.data.Len() != 0 || c.data.Check() != nil {
			t.Errorf("%v, %d keys are left, %v", err, c.data.Len(), c.data.Check())
		}
	})
}
