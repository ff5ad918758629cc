package daemons

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/tools/internal/pairs"
)

// twoRegions is a primary and the cluster of its standby, with one store each.
type twoRegions struct {
	primary, standby *cluster
	chain            string
}

func withTwoRegions(t *testing.T, test func(*twoRegions)) {
	withRegions(t, layout{stores: 1, shards: 1}, test)
}

func withRegions(t *testing.T, primary layout, test func(*twoRegions)) {
	t.Setenv("MIRUVOR_PROFILE", os.DevNull)
	waittest.InVirtualTime(t, func(t *testing.T) {
		time.Sleep(30 * 365 * 24 * time.Hour)         // a bubble begins in 2000, before the epoch of versions
		t.Cleanup(func() { time.Sleep(time.Minute) }) // in virtual time, until the last timeouts have ended
		site := NewSite(io.Discard)
		test(&twoRegions{
			chain:   t.TempDir(),
			primary: startCluster(t, site, primary),
			standby: startCluster(t, site, layout{stores: 1, shards: 2, raftLog: "disk"}),
		})
	})
}

func (r *twoRegions) follow() {
	r.primary.begin("backup follow --every 2s", r.chain)
	r.standby.await(time.Second, func() error {
		return r.standby.miructl(r.standby.t.Context(), "backup restore --dry-run --settings=false", r.chain)
	})
	r.standby.begin("standby follow", r.chain)
}

// awaitAnswer repeats a Redis command every second, until its answer contains a text.
func (c *cluster) awaitAnswer(line, want string) {
	c.t.Helper()
	c.await(time.Second, func() error {
		if got := c.redis.Do(strings.Fields(line)...); !strings.Contains(got, want) {
			return fmt.Errorf("%.60s: got %.200q, want %q", line, got, want)
		}
		return nil
	})
}

// The primary keeps both keys beyond their first expiry. The list then has only an edit in a delta.
func TestAStandbyWhoseTimeHasCaughtUpLacksNothing(t *testing.T) {
	withTwoRegions(t, func(r *twoRegions) {
		ctx, standby := r.standby.t.Context(), r.standby
		r.primary.awaitAnswer("rpush list"+strings.Repeat(" element", 5000), ":5000")
		r.primary.awaitAnswer("expire list 40", ":1")
		r.primary.awaitAnswer("set text 1 ex 40", "OK")
		r.follow()
		standby.awaitAnswer("exists list text", ":2")
		standby.must(standby.stores[0].SetClock(45 * time.Second))
		standby.awaitAnswer("exists list text", ":0")
		standby.must(standby.stores[0].SetClock(0))
		time.Sleep(5 * time.Second) // in virtual time, until the next report
		for command, want := range map[string]string{"cluster health": "may lack keys", "standby promote " + r.chain: "ahead of miructl's clock"} {
			if err := standby.miructl(ctx, command); !strings.Contains(fmt.Sprint(err), want) {
				standby.t.Errorf("%s: %v", command, err)
			}
		}
		r.primary.awaitAnswer("persist list", ":1")
		r.primary.awaitAnswer("expire text 3600", ":1")
		standby.awaitHealth()
		standby.must(standby.miructl(ctx, "standby promote", r.chain))
		if got := standby.redis.Do("llen", "list") + standby.redis.Do("exists", "text"); got != ":5000\r\n:1\r\n" {
			standby.t.Errorf("got %q", got)
		}
	})
}

func TestTheClockOfStandbyFollowEndsNoTTLEarly(t *testing.T) {
	withTwoRegions(t, func(r *twoRegions) {
		const lead = 40 * time.Second
		r.primary.must(r.primary.stores[0].SetClock(-lead))
		r.standby.must(r.standby.stores[0].SetClock(-lead))
		time.Sleep(lead) // in virtual time, until the stores' clocks have reached the shards' time
		for _, key := range []string{"loaded", "applied"} {
			r.primary.awaitAnswer("set "+key+" 1 ex 30", "OK")
			r.primary.awaitAnswer("sadd "+key+"-set 1", ":1")
			r.primary.awaitAnswer("expire "+key+"-set 30", ":1")
			if key == "loaded" {
				r.follow()
			}
			r.standby.awaitAnswer("exists "+key+" "+key+"-set", ":2")
		}
	})
}

func TestAStandbyWhoseClocksWereWrongIsPromotedWithEveryKey(t *testing.T) {
	run(t, pairs.Campaign{Only: wrongStandby, From: 1, Seeds: 2})
}
