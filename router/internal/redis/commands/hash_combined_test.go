package commands_test

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// The times are absolute or zero, so that no reply depends on a clock.
func TestRandomCombinedHashCommandsEqualThoseOfValkey(t *testing.T) {
	valkey := redistest.Redis(t)
	if redistest.Dial(t, valkey).Do("hsetex", "h", "xx", "fields", "1", "f", "v") != ":0\r\n" {
		t.Skip(redistest.NeedsNewer)
	}
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	keys := []string{"h1", "h2", "{t}h"}
	draw := formsOf(`hsetex K PAIRS; hsetex K TIME PAIRS; hsetex K IF TIME PAIRS; hsetex K keepttl PAIRS; hsetex K keepttl IF PAIRS; hsetex K IF IF PAIRS
		hgetex K FIELDS; hgetex K TIME FIELDS; hgetex K persist FIELDS; hgetdel K FIELDS; hpexpiretime K FIELDS; hlen K; exists K`, map[string][]string{
		"K": keys, "F": {"a", "b", "c", "''"}, "V": {"1", "2", "''"}, "IF": {"nx", "XX", "fnx", "FXX"},
		"FIELDS": {"fields 1 F", "fields 3 F F F"}, "PAIRS": {"fields 1 F V", "fields 2 F V F V"},
		"TIME": {"ex 0", "exat 1", "exat 9000000000", "pxat 9000000000001", "pxat 70368744177663"},
	})
	for seed := range uint64(4) {
		redistest.Run(t, redistest.Dial(t, valkey), redistest.Dial(t, addr), redistest.ThreeWays(seed, 400, keys, draw))
	}
}

func TestHSETEXAndHGETEXCountByTheTimeOfTheShard(t *testing.T) {
	for _, place := range []func(*resp.Config){nil, resptest.InShop} {
		m := resptest.NewStore()
		m.Skew = time.Hour
		c := resptest.Dial(t, m, place)
		resptest.Exchange(t, c, "hsetex h ex 1000 fields 2 a 1 b 2; hsetex h px 1000000 fields 1 c 3; hgetex h ex 1000 fields 1 b", ":1 :1 *1 2")
		for _, field := range []string{"a", "b", "c"} {
			var ttl int
			if _, err := fmt.Sscanf(c.Do("httl", "h", "fields", "1", field), "*1\r\n:%d", &ttl); err != nil || ttl < 900 || ttl > 1000 {
				t.Errorf("the TTL of %s is %d, %v", field, ttl, err)
			}
		}
	}
}

func TestOfConcurrentClientsOneSetsAFieldAndOneTakesIt(t *testing.T) {
	const clients, fields = 4, 50
	m := resptest.NewStore()
	var addrs [2]string // of two routers
	for i := range addrs {
		_, addrs[i] = resptest.Serve(t, m, nil)
	}
	for _, step := range []struct{ form, success string }{
		{"hsetex h fnx ex 1000 fields 1 f%d v", ":1"}, {"hgetdel h fields 1 f%d", "*1 v"},
	} {
		successes := make(chan int, clients*fields)
		var running sync.WaitGroup
		for i := range clients {
			c := redistest.Dial(t, addrs[i%len(addrs)])
			running.Go(func() {
				for field := range fields {
					if resptest.Brief(resptest.Run(c, fmt.Sprintf(step.form, field))) == step.success {
						successes <- field
					}
				}
			})
		}
		running.Wait()
		if len(successes) != fields {
			t.Errorf("safety violation: %s has succeeded %d times on %d fields", step.form, len(successes), fields)
		}
	}
}

func TestCombinedHashCommandsNeedTheRightsForWhatTheyReveal(t *testing.T) {
	m := resptest.NewStore()
	resptest.Exchange(t, resptest.Dial(t, m, nil), "hset in f 1; hset out f 1", ":1 :1")
	c := resptest.Dial(t, m, func(c *resp.Config) {
		c.Guard = resptest.GuardWith(&pdpb.Grant{Prefix: []byte("in"), Write: true}, &pdpb.Grant{Prefix: []byte("out"), Read: true})
	})
	resptest.Exchange(t, c, "hsetex in fields 1 f 2; hsetex in ex 1000 fields 1 f 3; hgetex out fields 1 f", ":1 :1 *1 1")
	for _, denied := range []string{
		"hsetex in fnx fields 1 g 1", "hsetex in xx fields 1 g 1", "hsetex in keepttl fields 1 g 1", "hgetex in fields 1 f",
		"hgetex in persist fields 1 f", "hgetdel in fields 1 f",
		"hsetex out fields 1 g 1", "hsetex out ex 9 fields 1 g 1", "hgetex out ex 0 fields 1 f", "hgetdel out fields 1 f",
	} {
		resptest.Exchange(t, c, denied+"; "+resptest.CallArgs+denied+"; multi; "+denied+"; exec", "-NOPERM -NOPERM +OK -NOPERM -EXECABORT")
	}
}

func TestProbesOfBrowsersNeedNoAdministrator(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) { c.Guard = resptest.GuardWith(&pdpb.Grant{Prefix: []byte("own"), Read: true}) })
	resptest.Exchange(t, c, "module list; module load x; "+resptest.CallArgs+"module list", "*0 -ERR -ERR")
	before := time.Now().Unix()
	saved, err := strconv.ParseInt(strings.Trim(c.Do("lastsave"), ":\r\n"), 10, 64)
	if err != nil || saved < before || saved > time.Now().Unix() {
		t.Errorf("LASTSAVE is %d at %d, %v", saved, before, err)
	}
}

// C12.
func TestAResultThatCannotBeKeptIsNeverProposed(t *testing.T) {
	const many = 40_000
	fields := func(n int) string { return fmt.Sprint("fields ", n, " a", strings.Repeat(" z", n-1)) }
	for name, commands := range map[string]string{
		"hexpire":   "hexpire h 1000 " + fields(many),
		"hpersist":  "hpersist h " + fields(many) + "; hexpire h 1000 fields 1 a",
		"hgetex":    "hgetex h ex 1000 " + fields(many),
		"exec":      "multi; hexpire h 1000 " + fields(many) + "; exec",
		"small ops": "multi; " + strings.Repeat("hexpire h 1000 "+fields(1000)+"; ", many/1000) + "incr other; exec",
	} {
		for _, place := range []func(*resp.Config){nil, resptest.InShop} {
			store := resptest.WithSessions()
			execute := store.Before
			store.Before = func(r *kvpb.Request) *kvpb.Response {
				response := execute(r)
				if response.GetError().GetResultNotKept() {
					t.Errorf("%s: the shard has discarded a result", name)
				}
				return response
			}
			c := resptest.Dial(t, store, place)
			resptest.Exchange(t, c, "hset h a 1", ":1")
			c.Send(resptest.Commands(commands))
			for range strings.SplitSeq(commands, "; ") {
				if reply := c.Answer(); reply[0] == '-' {
					t.Errorf("%s: %q", name, reply)
				}
			}
			resptest.Exchange(t, c, "hpersist h fields 1 a", "*1 :1")
		}
	}
}
