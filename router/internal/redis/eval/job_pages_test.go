package eval_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// fillForLoops writes the keys of misleadingLoops. The chain visits every ID, in steps of 617.
const fillForLoops = `for i = first, first + 499 do
	redis.call('mset', 'v:'..i, 1, 'w:'..i, 1, 'json:'..i, cjson.encode({id = i}), 'next:'..i, (i + 616) % N + 1, 'end:'..i..':{t}', 1)
	redis.call('set', 'ttl:'..i, 1, 'ex', 3600)
	redis.call('hset', 'hash:'..i, 'f', 1)
end`

// misleadingLoops each count to N in n. All but the first defeat a dry run, or would if its runs differed.
var misleadingLoops = map[string]string{
	"a plain sum":          "for i = 1, N do n = n + redis.call('get', 'v:'..i) end",
	"after SCAN":           "redis.call('scan', 0) for i = 1, N do n = n + redis.call('get', 'v:'..i) end",
	"after KEYS":           "for _, key in ipairs(redis.call('keys', 'v:*')) do n = n + redis.call('get', 'w:'..key:sub(3)) end",
	"commands of two keys": "redis.call('scan', 0) for i = 1, N do n = n + redis.call('exists', 'v:'..i, 'v:'..i..':lock') end",
	"keys with TTLs":       "redis.call('scan', 0) for i = 1, N do n = n + math.ceil(redis.call('ttl', 'ttl:'..i) / 3600) end",
	"TTLs of fields":       "redis.call('scan', 0) for i = 1, N do n = n - redis.call('httl', 'hash:'..i, 'fields', 1, 'f')[1] end",
	"a tag at the end":     "redis.call('scan', 0) for i = 1, N do n = n + redis.call('get', 'end:'..i..':{t}') end",
	"an assertion":         "for i = 1, N do assert(cjson.decode(redis.call('get', 'json:'..i)).id == i) n = n + 1 end",
	"a spin":               "for i = 1, N do local id = cjson.decode(redis.call('get', 'json:'..i)).id while id ~= i do end n = n + 1 end",
	"a chain":              "local id = '1' repeat id = redis.call('get', 'next:'..id) n = n + 1 until id == '1'",
	"names from TIME":      "for i = 1, N do n = n + 1 - redis.call('exists', table.concat(redis.call('time'))..':'..i) end",
	"random names":         "for i = 1, N do n = n + 1 - redis.call('exists', 'r:'..math.random(1e9)) end",
}

func loopOver(keys int, loop string) string {
	return fmt.Sprintf("local N, n = %d, 0 %s return n", keys, loop)
}

func filledForLoops(t *testing.T, keys int, layout func(*resp.Config)) distant {
	c := dialDistant(t, time.Millisecond, layout)
	for first := 1; first < keys; first += 500 {
		c.eval(loopOver(keys, fmt.Sprint("local first = ", first, " ", fillForLoops)), "")
	}
	return c
}

func TestAScriptThatGuessesMisleadTakesFewRoundTripsInEveryLayout(t *testing.T) {
	for keys, most := range map[int]int{2000: 100, 10_000: 200} {
		if keys > 2000 && testing.Short() {
			continue
		}
		for layoutName, layout := range map[string]func(*resp.Config){"one shard": resptest.InShop, "spread": inWiki} {
			waittest.InVirtualTime(t, func(t *testing.T) {
				first := filledForLoops(t, keys, layout)
				for name, loop := range misleadingLoops {
					got, roundTrips := first.withoutCache(t, layout).eval(loopOver(keys, loop), "")
					if got != fmt.Sprint(":", keys) || roundTrips > most {
						t.Errorf("%s, %s over %d keys: %s after %d round trips", layoutName, name, keys, got, roundTrips)
					}
				}
			})
		}
	}
}

// scanned returns the records of all pages that were requested.
func (d distant) scanned() (records []*kvpb.Record) {
	for _, r := range d.store.Started {
		if r.GetScanPage() != nil {
			records = append(records, d.store.Data.Do(r).GetScanPage().GetRecords()...)
		}
	}
	return records
}

type manyShards struct{ resp.Store }

func (manyShards) Status() resp.Status { return resp.Status{Shards: 1000} }

func TestPagesReadInVainFollowTheMisses(t *testing.T) {
	// The loop uses every 300th of 15,000 keys.
	const loop = "redis.call('scan', 0, 'count', 1) for i = 1, N do n = n + redis.call('exists', 'k'..100000 + i * 300) end"
	for _, scene := range []struct {
		keys, valueBytes int
		inLargeCluster   bool
		records          int
	}{
		{keys: 25, valueBytes: 1},
		{keys: 50, valueBytes: 1, records: 50 * 64},
		{keys: 50, valueBytes: 2000, records: 50 * 16},
		{keys: 100, valueBytes: 1, inLargeCluster: true},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			c := dialDistant(t, time.Millisecond, func(c *resp.Config) {
				if scene.inLargeCluster {
					c.Store = manyShards{c.Store}
				}
			})
			value := strings.Repeat("v", scene.valueBytes)
			for i := range 15_001 {
				c.store.Data.Put(fmt.Sprint("k", 100_000+i), value)
			}
			got, _ := c.eval(loopOver(scene.keys, loop), "")
			records := len(c.scanned())
			if got != fmt.Sprint(":", min(50, scene.keys)) || records > scene.records || (records == 0) != (scene.records == 0) {
				t.Errorf("%+v: %s, and %d records were scanned", scene, got, records)
			}
		})
	}
}

func TestPagesHoldOnlyKeysThatTheUserMayAccess(t *testing.T) {
	for _, grant := range []*pdpb.Grant{{Prefix: []byte("k"), Read: true, Write: true}, {Prefix: []byte("k"), Write: true}} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			c := withNumbers(t, func(c *resp.Config) { c.Guard = resptest.GuardWith(grant) })
			c.store.Data.Put("j:secret", "1")
			c.store.Data.Put("l:secret", "1")
			// A guess ends the loop, and a user who may not read has no dry runs at all.
			got, roundTrips := c.eval(loopOver(100, "for i = 1, N do assert(redis.call('del', p..i, p..i..'x') == 1) n = n + 1 end"), "k")
			if secrets := c.scanned(); got != ":100" || roundTrips > 45 || len(secrets) > 0 { // the script has deleted all other keys
				t.Errorf("%v: %s after %d round trips, and the pages hold %v", grant, got, roundTrips, secrets)
			}
		})
	}
}

func TestAllRunsOfAnAttemptGetTheSameChanceAndTime(t *testing.T) {
	for _, name := range []string{"math.random(1e9)", "table.concat(redis.call('time'))..':'..i", "redis.call('spop', 'ids')"} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			// In so large a cluster, only dry runs can save the round trips.
			c := dialDistant(t, time.Millisecond, func(c *resp.Config) { c.Store = manyShards{c.Store} })
			c.eval("for i = 1, 120 do redis.call('sadd', 'ids', i) end", "")
			before := c.store.Count()
			got, roundTrips := c.eval(loopOver(120, "for i = 1, N do n = n + 1 - redis.call('exists', 'r:'.."+name+") end"), "")
			if requests := c.store.Count() - before; got != ":120" || roundTrips > 22 || requests > 125 {
				t.Errorf("%s: %s after %d round trips and %d requests", name, got, roundTrips, requests)
			}
		})
	}
}

func TestEachCallOfAScriptGetsItsOwnChance(t *testing.T) {
	c, seen := resptest.Dial(t, resptest.NewStore(), nil), map[string]bool{}
	for _, keys := range []string{"0", "0", "1 k", "1 k"} {
		call := "eval return(math.random(2^31-1)..math.random(2^31-1)) " + keys
		for line := range strings.Lines(resptest.Run(c, "multi; "+call+"; "+call+"; exec")) {
			if _, err := strconv.ParseFloat(strings.TrimSpace(line), 64); err == nil {
				seen[line] = true
			}
		}
	}
	if len(seen) != 8 {
		t.Errorf("eight calls have returned %v", seen)
	}
}

func TestTimePassesWithinARun(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const wait = `local function now() local t = redis.call('time') return t[1] * 1e6 + t[2] end
			local began = now() repeat redis.call('get', 'k'..n) n = n + 1 until now() > began + 5000`
		if got, _ := dialDistant(t, time.Millisecond, inRoot).eval(loopOver(0, wait), ""); got != ":6" {
			t.Error(got)
		}
	})
}
