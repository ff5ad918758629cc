package commands_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
)

func editedStringGenerator() generator {
	names := []string{"{t}a", "{t}b", "c"}
	return generator{names, formsOf(`set K VALUE; set K VALUE nx; set K VALUE nx get; msetnx K VALUE K VALUE; getdel K; getset K VALUE; sadd K m
		get K; get K; mget K K; strlen K; type K; incr K; pexpiretime K; getrange K AT END; getrange K AT END; sunionstore K K
		append K VALUE; append K VALUE; setrange K AT VALUE; setrange K AT VALUE; setrange K AT VALUE; setbit K AT 1; setbit K AT 0
		bitfield K incrby u32 AT 1234567 get i16 AT; bitcount K AT END bit; bitpos K 1 AT; getbit K AT
		pexpireat K 9000000000000; persist K; getex K pxat 8000000000000; rename K K; rename K K; renamenx K K; copy K K replace`,
		map[string][]string{
			"K":     names,
			"VALUE": {"''", "7", "abc", "1234567890", "abcdefghijklmnopqrstuvwxyz"},
			"AT":    {"0", "4", "5", "9", "23", "77", "318"},
			"END":   {"4", "14", "100", "-1", "-7"},
		})}
}

// In a namespace, jobs take heads and chunks from the router's cache.
func TestEditedStringsMatchRedisInANamespace(t *testing.T) {
	t.Cleanup(threshold.UseTiny())
	redis := redistest.Redis70(t)
	for seed := range uint64(3) {
		store, g := resptest.NewStore(), editedStringGenerator()
		redistest.Run(t, redistest.Dial(t, redis), resptest.Dial(t, store, resptest.InShop), redistest.ThreeWays(seed, 1500, g.keys, g.draw))
		if err := store.Data.Check(); err != nil {
			t.Error(err)
		}
	}
}

func TestASmallCommandOnALargeStringMovesFewBytes(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var moved atomic.Int64
		store := resptest.NewStore()
		c := resptest.Dial(t, resptest.Intercept(store, func(r *kvpb.Request) *kvpb.Response {
			response := store.Do(r)
			moved.Add(int64(r.SizeVT() + response.SizeVT()))
			return response
		}), nil)
		value := strings.Repeat("a", 500_000)
		for text := range strings.SplitSeq("getbit K 9; getrange K 400000 400009; bitpos K 1 9 20; bitcount K 9 20; bitfield_ro K get u8 9; "+
			"bitfield K incrby u8 9 1; setbit K 8 1; setrange K 400000 x; append K x; expire K 99; set K v nx; setnx K v; msetnx K v other v; "+
			"strlen K; exists K; type K; ttl K; rename K {t}new; move K 1; del K", "; ") {
			args := strings.Fields(strings.ReplaceAll(text, "K", "{t}k"))
			for _, args := range [][]string{args, append([]string{"eval", "return redis.call(unpack(ARGV))", "1", "{t}k"}, args...)} {
				for _, madeBy := range []string{"set", "append"} {
					store.Data.Clear()
					store.Data.Reclaim()
					c.Do(madeBy, "{t}k", value)
					moved.Store(0)
					if reply := c.Do(args...); reply[0] == '-' || moved.Load() > 10_000 {
						t.Errorf("%q after %s moves %d bytes, and replies %q", args, madeBy, moved.Load(), reply)
					}
				}
			}
		}
	})
}

func TestWatchesSeeTheSameChangesOfSmallAndLargeStrings(t *testing.T) {
	for _, length := range []int{1000, 100_000} {
		store := resptest.NewStore()
		c := resptest.Dial(t, store, nil)
		c.Do("append", "{t}a", strings.Repeat("a", length))
		feed := &kvpb.Request{Call: &kvpb.Request_FeedPage{FeedPage: &kvpb.FeedPageRequest{}}}
		feed.GetFeedPage().After = store.Data.Do(feed).GetFeedPage().Reached
		c.Do("eval", "redis.call('setbit', KEYS[1], 0, 1) redis.call('setrange', KEYS[1], 5, 'x')", "1", "{t}a")
		resptest.Run(c, "bitfield {t}a incrby u8 0 1; expire {t}a 99; rename {t}a {t}b")
		var got []any
		for page := (keys.Page{Bytes: store.Data.Do(feed).GetFeedPage().Changes}); len(page.Bytes) > 0; {
			var change keys.Change
			if err := page.Next(&change); err != nil || change.Type != 0 || change.Op != 0 || (!change.Deleted && change.Length != length) {
				t.Fatalf("got %+v, %v", change, err)
			}
			if !change.Deleted {
				got = append(got, command.Kind(change.Cause), change.ExpiryGiven)
			}
		}
		if want := fmt.Sprint(command.Put, false, command.SetBit, false, command.Expire, true, command.Put, true); fmt.Sprint(got...) != want {
			t.Errorf("%d bytes: got %v, want %s", length, got, want)
		}
	}
}

func TestAScriptReadsAStringThatChangesBeforeEachFetchOfAChunk(t *testing.T) {
	store, value := resptest.NewStore(), strings.Repeat("a", 100_000)
	store.Data.Put("k", value)
	c := resptest.Dial(t, resptest.Intercept(store, func(r *kvpb.Request) *kvpb.Response {
		if r.GetFetchNodes() != nil {
			store.Data.Put("k", value)
		}
		return nil
	}), nil)
	if got := c.Do("eval", "return redis.call('getbit', KEYS[1], 1)", "1", "k"); got != ":1\r\n" {
		t.Errorf("got %q", got)
	}
}
