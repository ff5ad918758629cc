package optimistic

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsmtest"
	"github.com/miruvor/miruvor/shard/write"
)

// replyInJob runs a job of some requests, and returns the reply to the last.
func (c *cluster) replyInJob(requests ...*kvpb.Request) (reply collection.Value) {
	c.must(func(tx *Tx) error {
		for _, r := range requests {
			response, err := tx.Do(r)
			if err != nil {
				return err
			}
			if r == requests[len(requests)-1] {
				reply = valueOf(response)
			}
		}
		return nil
	})
	return reply
}

func TestAJobSeesNoFieldThatHasExpiredBeforeIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const key = shop + "h"
		c := newCluster(t)
		c.must(sends(opOn(key, collection.HSet, "lock", "a", "other", "v"), opOn(key, collection.HExpire, 10, "lock")))
		time.Sleep(10 * time.Millisecond) // on the fake clock
		if got := c.replyInJob(opOn(key, collection.HSet, "other", "w"), opOn(key, collection.HLen)).Int; got != 1 {
			t.Errorf("the job has seen %d fields", got)
		}
	})
}

func TestTheTTLOfAFieldCountsByTheTimeOfItsShard(t *testing.T) {
	const ttlMs = 10_000
	for _, key := range []string{"h", shop + "h"} {
		for _, overwrites := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				c.data = fsmtest.NewStore(fsmtest.Options{Now: func() time.Time { return time.Now().Add(time.Hour) }})
				set, ttl := opOn(key, collection.HSet, "f", "v"), opOn(key, collection.HPTTL, "f")
				c.must(sends(set))
				requests := []*kvpb.Request{set, opOn(key, collection.HExpire, ttlMs, "f")}
				if overwrites {
					put, remove := writeOn(key, write.Write{Op: command.Put}), writeOn(key, write.Write{Op: command.Delete})
					requests = append([]*kvpb.Request{put, remove}, requests...)
				}
				c.must(sends(requests...))
				stored, inJob := valueOf(c.data.Do(ttl)).Items[0].Int, c.replyInJob(ttl).Items[0].Int
				if stored != ttlMs || inJob != ttlMs {
					t.Errorf("%s, overwritten is %v: the TTL is %d, and %d in a job", key, overwrites, stored, inJob)
				}
			})
		}
	}
}
