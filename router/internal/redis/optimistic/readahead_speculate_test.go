package optimistic

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/readahead"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsmtest"
	"github.com/miruvor/miruvor/shard/write"
)

// shop is the prefix of a namespace of one shard.
const shop = "{__ns:shop__}0:"

// must runs a job alone, and returns how many requests it has taken.
func (c *cluster) must(run func(*Tx) error) (requests int) {
	c.t.Helper()
	c.instead = func(*kvpb.Request) *transact.Result {
		requests++
		return nil
	}
	if err := <-c.start(shop+"k", run); err != nil {
		c.t.Fatal(err)
	}
	return requests
}

// valueIn returns a function that gets a key.
func valueIn(key string, value *string) func(*Tx) error {
	return func(tx *Tx) error {
		response, err := tx.Do(getRequest([]byte(key)))
		*value = string(response.GetGet().GetValue())
		return err
	}
}

func TestAQueueInANamespaceNeedsOnlyItsCommits(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t)
		c.must(sends(pushMany(shop+"wait", 500)))
		for n := range 100 {
			job, lock := fmt.Sprint(shop, "job:", n), fmt.Sprint(shop, "job:", n, ":lock")
			take := write.Write{Op: command.Put, Expiry: &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: 30_000}}}
			requests := c.must(sends(opOn(job, collection.HSet, "data", "x"), opOn(shop+"wait", collection.LPop), writeOn(lock, take)))
			requests += c.must(sends(getRequest([]byte(lock)), opOn(job+":children", collection.SCard), opOn(job, collection.HSet, "done", "1")))
			if n >= readahead.AbsentAfterReads && requests != 2 {
				t.Fatalf("job %d took %d requests", n, requests)
			}
		}
	})
}

func TestTheTreeOfALargeMemberOrATrimIsCached(t *testing.T) {
	const key, n = shop + "z", 6000
	var members []any
	for i := range n {
		members = append(members, i, fmt.Sprint(i))
	}
	for name, change := range map[string]*kvpb.Request{
		"a large member": opOn(key, collection.ZAdd, 0, strings.Repeat("m", 5000)), "a trim": opOn(key, collection.ZRemRangeByRank, 0, n/2),
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			c := newCluster(t)
			c.data.Do(opOn(key, collection.ZAdd, members...))
			c.must(sends(change))
			if !c.cache.Speculate(readahead.Reader{}, []byte(key), 0).GetFound() {
				t.Errorf("after %s, the set is not cached", name)
			}
			if got := c.replyInJob(opOn(key, collection.ZCard), opOn(key, collection.ZRem, "4000", "5000")).Int; got != 2 {
				t.Errorf("after %s, the next job removes %d members", name, got)
			}
		})
	}
}

func TestRoundsThatSpeculateDoWhatTheShardWould(t *testing.T) {
	compareRoundsWithShard(t, []string{shop + "a", shop + "b", shop + "c"}, 6, func(r *rand.Rand, keys []string) *kvpb.Request {
		if order := r.Perm(len(keys)); r.IntN(8) == 0 {
			return opOn(keys[order[0]], collection.Rename, keys[order[1]])
		}
		return randomRequest(r, keys)
	})
}

func TestAWrongSpeculativeReadHasNoEffect(t *testing.T) {
	const key = shop + "job:1"
	cache := func(c *cluster) { c.must(writes(command.Increment, key)) }
	expectAbsent := func(c *cluster) {
		for n := range readahead.AbsentAfterReads {
			c.must(valueIn(fmt.Sprint(shop, "job:0", n), new(string)))
		}
	}
	put := func(c *cluster) { c.data.Put(key, "new") }
	for name, scene := range map[string]struct {
		learn, change func(*cluster)
		want          string
	}{
		"overwritten": {cache, put, "new"},
		"flushed":     {cache, func(c *cluster) { c.data.Clear() }, ""},
		"created":     {expectAbsent, put, "new"},
	} {
		for end, ifWrong := range map[string]func(*Tx) error{
			"returns": func(*Tx) error { return nil },
			"fails":   func(*Tx) error { return errPlanned },
			"writes":  writes(command.Put, shop+"wrong"),
		} {
			waittest.InVirtualTime(t, func(t *testing.T) {
				c, runs, got := newCluster(t), 0, ""
				scene.learn(c)
				scene.change(c)
				err := <-c.start(key, func(tx *Tx) error {
					runs++
					if err := valueIn(key, &got)(tx); err != nil || got == scene.want {
						return err
					}
					return ifWrong(tx)
				})
				if err != nil || got != scene.want || runs != 2 || c.data.Get(shop+"wrong").Found {
					t.Errorf("a job that %s if it misses that its key was %s: %q after %d runs, %v", end, name, got, runs, err)
				}
			})
		}
	}
}

func TestANamespaceNeverSeesTheCachedRecordsOfItsPredecessor(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, done := newCluster(t), make(chan error)
		c.must(writes(command.Increment, shop+"k"))
		c.data.Clear()
		c.Submit(&Job{
			Context: t.Context(), Namespace: 2, Keys: [][]byte{[]byte(shop + "k")}, Done: func(err error) { done <- err },
			Run: func(_ context.Context, tx *Tx) error {
				var got string
				err := valueIn(shop+"k", &got)(tx)
				if got != "" {
					t.Errorf("a run has seen %q", got)
				}
				return err
			},
		})
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	})
}

func TestCachedNodesServeOnlyTheirVersion(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const key = shop + "list"
		c := newCluster(t)
		c.must(sends(pushMany(key, 500)))
		c.data.Do(opOn(key, collection.LSet, 0, "first"))
		c.data.Do(opOn(key, collection.LSet, -1, "last"))
		for index, want := range []string{"last", "first"} { // the first job caches the new version
			var got collection.Value
			c.must(func(tx *Tx) error {
				response, err := tx.Do(opOn(key, collection.LIndex, index-1))
				got = valueOf(response)
				return err
			})
			if string(got.Bytes) != want {
				t.Errorf("got %s, want %s", got.Bytes, want)
			}
		}
	})
}

func TestACommitThatWasRefusedLeavesNothingInTheCache(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, got := newCluster(t), ""
		c.must(writes(command.Increment, shop+"k"))
		c.instead = func(*kvpb.Request) *transact.Result { return failure(kvpb.Reason_REASON_BUSY, 0) }
		err := <-c.start(shop+"k", writes(command.Increment, shop+"k"))
		c.must(valueIn(shop+"k", &got))
		if err == nil || got != "1" {
			t.Errorf("%s after %v", got, err)
		}
	})
}

func TestACachedRecordExpiresByTheTimeOfItsShard(t *testing.T) {
	const key, ttlMs, passedMs = shop + "k", 10_000, 4000
	inMs := func(ms uint64) *kvpb.Expiry { return &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: ms}} }
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, got := newCluster(t), &kvpb.Response{}
		// The skew is so small that the router trusts its own clock.
		c.data = fsmtest.NewStore(fsmtest.Options{Now: func() time.Time { return time.Now().Add(maxClockSkew / 2) }})
		do := func(r *kvpb.Request) {
			c.must(func(tx *Tx) (err error) {
				got, err = tx.Do(r)
				return err
			})
		}
		do(writeOn(key, write.Write{Op: command.Put, Expiry: inMs(ttlMs)}))
		time.Sleep(passedMs * time.Millisecond) // on the fake clock
		do(headRequest([]byte(key)))
		if left := got.GetGet().TtlMs; left != ttlMs-passedMs {
			t.Errorf("%d ms are left", left)
		}
		do(writeOn(key, write.Write{Op: command.Expire, Expiry: inMs(ttlMs), When: kvpb.ExpireWhen_EXPIRE_WHEN_LATER}))
		if !got.GetExpire().Applied {
			t.Error("a later expiry was not applied")
		}
		time.Sleep(ttlMs * time.Millisecond) // on the fake clock
		do(getRequest([]byte(key)))
		if got.GetGet().Found {
			t.Error("the key has not expired")
		}
	})
}

func TestAKeyThatOthersKeepChangingIsReadUntilTheyStop(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, increment := newCluster(t), writes(command.Increment, shop+"k")
		for range 50 {
			c.must(increment)
			c.data.Put(shop+"k", "0")
		}
		for range 1 + readahead.ReadsAfterMismatch {
			c.must(increment)
		}
		if requests := c.must(increment); c.Conflicts.Load() != 1 || requests != 1 {
			t.Errorf("%d conflicts, and then %d requests", c.Conflicts.Load(), requests)
		}
	})
}

func TestALonePutLeavesItsRecordInTheCache(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, done := newCluster(t), make(chan error)
		increment := func(_ context.Context, tx *Tx) error { return writes(command.Increment, shop+"k")(tx) }
		for range 3 {
			c.Submit(&Job{Context: t.Context(), Keys: [][]byte{[]byte(shop + "k")}, Writes: true, Run: increment, Done: func(err error) { done <- err }})
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}
		if got := string(c.data.Get(shop + "k").Value); got != "3" || len(c.reads) != 1 || len(c.commits) != 0 {
			t.Errorf("%s after %d reads and %d transactions", got, len(c.reads), len(c.commits))
		}
	})
}

func TestAJobPaysForItsSpeculativeReads(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const keys = 150 // too few for pages
		c := newCluster(t)
		b, done := c.startBilled("", func(tx *Tx) (err error) {
			for n := range keys {
				err = errors.Join(err, valueIn(fmt.Sprint(shop, n), new(string))(tx))
			}
			return err
		})
		if err := <-done; err != nil || len(c.reads) > 1+readahead.AbsentAfterReads || b.work < keys*readWork-chargedWork {
			t.Errorf("%d reads, work %d, %v", len(c.reads), b.work, err)
		}
	})
}

func TestAHotKeyStaysInAFullCache(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t)
		c.cache = readahead.NewCache(100 << 10)
		for n := range 300 {
			large := write.Write{Op: command.Put, Value: []byte(strings.Repeat("x", 100*n))}
			requests := c.must(sends(writeOn(fmt.Sprint(shop, n), large), opOn(shop+"k", collection.LPush, "x")))
			if n > 0 && requests != 1 {
				t.Fatalf("%d requests at job %d", requests, n)
			}
		}
	})
}
