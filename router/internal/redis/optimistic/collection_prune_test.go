package optimistic

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/readahead"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/collection"
)

func addMembers(key string, from, to int) *kvpb.Request {
	var members []any
	for i := from; i < to; i++ {
		members = append(members, int(collection.FromFloat(float64(i))), fmt.Sprint(i))
	}
	return opOn(key, collection.ZAdd, members...)
}

func randomSortedSetRequest(r *rand.Rand, keys []string) *kvpb.Request {
	at, n := r.IntN(len(keys)), r.IntN(2000)
	key, member := keys[at], fmt.Sprint(n)
	if r.IntN(30) == 0 {
		return opOn(key, collection.Rename, keys[1-at])
	}
	requests := []*kvpb.Request{
		addMembers(key, n, n+200), addMembers(key, n, n+1), opOn(key, collection.ZRemRangeByRank, n/4, n/4+100),
		opOn(key, collection.ZRem, member), opOn(key, collection.ZPopMin), opOn(key, collection.ZScore, member),
		opOn(key, collection.ZRank, member), opOn(key, collection.ZRange, n/4, n/4+3),
	}
	return requests[r.IntN(len(requests))]
}

// C37. The comparison also demands that no round has a conflict.
func TestRoundsContinueWhileTheirSetsArePruned(t *testing.T) {
	t.Cleanup(threshold.UseTiny())
	keys, prunes, r := []string{"{a}1", "{a}2"}, 0, rand.New(rand.NewPCG(2, 2))
	compareRoundsWithShard(t, keys, 5, randomSortedSetRequest, func(c *cluster) {
		c.instead = func(request *kvpb.Request) *transact.Result {
			if fetch := request.GetFetchNodes(); fetch != nil && r.IntN(3) == 0 && c.data.Prune(string(fetch.Key)) {
				prunes++
			}
			return nil
		}
	})
	if prunes < 50 {
		t.Errorf("only %d prunes met a job", prunes)
	}
}

func withStaleNames(t *testing.T, key string) *cluster {
	c := newCluster(t)
	c.data.Do(addMembers(key, 0, 6000))
	c.data.Do(opOn(key, collection.ZRemRangeByRank, 0, 2999))
	return c
}

// The job and the prune give the same numbers to different new nodes.
func TestARebaseReplacesTheNodesOfTheOldTreeUntilItIsUndone(t *testing.T) {
	var members []any
	for i := 2000; i < 6000; i++ {
		members = append(members, fmt.Sprint(i))
	}
	long := strings.Repeat("m", 900)
	add, scores := opOn("a", collection.ZAdd, 1, long+"1", 1, long+"2", 1, long+"3"), opOn("a", collection.ZMScore, members...)
	for _, failure := range []error{nil, errPlanned} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			c, got := withStaleNames(t, "a"), ""
			err := <-c.start("a", func(tx *Tx) error {
				if err := sends(add)(tx); err != nil {
					return err
				}
				c.data.Prune("a")
				if err := tx.Atomically(func() error { return cmp.Or(sends(scores)(tx), failure) }); !errors.Is(err, failure) {
					return err
				}
				response, err := tx.Do(scores)
				got = resultText(response)
				return err
			})
			if err != nil || got != resultText(c.data.Do(scores)) || c.Conflicts.Load() > 0 {
				t.Errorf("after the failure %v: %v, %d conflicts, and the scores %.100s", failure, err, c.Conflicts.Load(), got)
			}
		})
	}
}

func TestATreeIsNotCachedIfTheShardMayHavePrunedIt(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const key = shop + "z"
		c := withStaleNames(t, key)
		for _, want := range []bool{false, true} {
			c.must(func(tx *Tx) error {
				defer c.data.Prune(key)
				return sends(opOn(key, collection.ZPopMax))(tx)
			})
			if cached := c.cache.Speculate(readahead.Reader{}, []byte(key), 0).GetFound(); cached != want {
				t.Errorf("the set is cached: %t, want %t", cached, want)
			}
		}
	})
}

func TestANodeThatIsMissingWithoutAPruneIsAFault(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := withStaleNames(t, "a")
		c.instead = func(request *kvpb.Request) *transact.Result {
			result := c.apply(request)
			if got := result.Response.GetFetchNodes(); got != nil {
				got.Nodes = nil
			}
			return &result
		}
		if err := <-c.start("a", sends(opOn("a", collection.ZScore, "5000"))); kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_FAULT {
			t.Errorf("got %v", err)
		}
	})
}

func TestACachedTreeIsDroppedIfARecoveryHasLostItsPrunes(t *testing.T) {
	const key = shop + "z"
	var members []any
	for i := 2000; i < 6000; i++ {
		members = append(members, fmt.Sprint(i))
	}
	scores := opOn(key, collection.ZMScore, members...)
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := withStaleNames(t, key)
		for c.data.Prune(key) {
		}
		c.must(sends(opOn(key, collection.ZCard)))
		c.data = withStaleNames(t, key).data
		if cached := c.cache.Speculate(readahead.Reader{}, []byte(key), 0); cached.GetVersion() != c.data.Do(headRequest([]byte(key))).GetGet().Version {
			t.Fatalf("the recovered set has another version than %v", cached)
		}
		var got string
		c.must(func(tx *Tx) error {
			response, err := tx.Do(scores)
			got = resultText(response)
			return err
		})
		if got != resultText(c.data.Do(scores)) {
			t.Errorf("the scores are %.100s", got)
		}
	})
}
