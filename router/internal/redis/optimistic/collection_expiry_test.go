package optimistic

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/readahead"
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
	waittest.InVirtualTime(t, func(t *testing.T) {
		const key = shop + "h"
		c := newCluster(t)
		// The shard's clock is ahead, so the router cannot tell from its own that the field has expired.
		c.data = fsmtest.NewStore(fsmtest.Options{Now: func() time.Time { return time.Now().Add(time.Hour) }})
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
			waittest.InVirtualTime(t, func(t *testing.T) {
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

func TestAJobSeesNoFieldTogetherWithALaterStateOfAnotherKey(t *testing.T) {
	errTwoMoments := errors.New("the field is alive, and the later key has expired")
	for _, prefix := range []string{"", "{t}", shop} {
		for _, fails := range []bool{false, true} {
			waittest.InVirtualTime(t, func(t *testing.T) {
				c, hash, later := newCluster(t), prefix+"h", prefix+"later"
				for range readahead.AbsentAfterReads { // a namespace then assumes that it is absent
					c.must(sends(getRequest([]byte(later))))
				}
				c.must(sends(opOn(hash, collection.HSet, "f", "v", "g", "v"), opOn(hash, collection.HExpire, 5, "f")))
				c.data.Do(writeOn(later, write.Write{Op: command.Put, Expiry: &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: 6}}}))
				var twoMoments bool
				err := <-c.start(hash, func(tx *Tx) error {
					field, _ := tx.Do(opOn(hash, collection.HExists, "f"))
					time.Sleep(10 * time.Millisecond) // on the fake clock
					key, _ := tx.Do(getRequest([]byte(later)))
					twoMoments = valueOf(field).Int == 1 && !key.GetGet().GetFound()
					if twoMoments && fails {
						return errTwoMoments
					}
					return writes(command.Put, prefix+"written")(tx)
				})
				if err != nil || twoMoments {
					t.Errorf("safety violation: prefix %q: the last run has seen two moments: %v, %v", prefix, twoMoments, err)
				}
			})
		}
	}
}

func TestAJobCommitsOnAHashWhoseFieldsExpireAllTheTime(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, runs := newCluster(t), 0
		for ms := 1; ms <= 100; ms++ {
			field := strconv.Itoa(ms)
			c.must(sends(opOn("h", collection.HSet, field, "v"), opOn("h", collection.HExpire, ms, field)))
		}
		err := <-c.start("h", func(tx *Tx) error {
			runs++
			tx.Do(opOn("h", collection.HSet, "f", "v"))
			time.Sleep(5 * time.Millisecond) // on the fake clock
			return writes(command.Increment, "a b")(tx)
		})
		if err != nil || runs != 2 {
			t.Errorf("%v after %d runs", err, runs)
		}
	})
}
