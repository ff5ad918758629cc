package daemons

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	pdclient "github.com/miruvor/miruvor/pd/client"
)

const (
	// One key or field expires in each millisecond, so no attempt is quick enough to lose none.
	fillStrings = `for i = 1, ARGV[1] do redis.call('set', 'v:' .. i, 1, 'px', ARGV[2] + i) end`
	fillHashes  = `for i = 1, 300 do for f = 1, 20 do
		redis.call('hset', 'v:' .. i, f, 1)
		redis.call('hpexpire', 'v:' .. i, 300 * f + i, 'fields', 1, f)
	end end`

	// Each sweep removes all keys. It returns how many it has found, or zero if its commands disagree about that.
	sumAndDelete = `local sum, deleted = 0, 0
		for i = 1, ARGV[1] do sum = sum + (redis.call('get', 'v:' .. i) or 0) end
		for i = 1, ARGV[1] do deleted = deleted + redis.call('del', 'v:' .. i) end
		redis.call('set', 'v:sum', sum)
		redis.call('del', 'v:sum')
		return sum == deleted and sum or 0`
	listAndDelete = `local all, deleted = redis.call('keys', 'v:*'), 0
		for _, key in ipairs(all) do deleted = deleted + redis.call('del', key) end
		return #all == deleted and deleted or 0`
	countFields = `local sum, counted = 0, 0
		for i = 1, 300 do sum = sum + #redis.call('hvals', 'v:' .. i) end
		for i = 1, 300 do counted = counted + redis.call('hlen', 'v:' .. i) redis.call('del', 'v:' .. i) end
		return sum == counted and sum or 0`

	wideKeys = 20_000
)

func inSceneWithLatency(t *testing.T, test func(*scene)) {
	if testing.Short() {
		t.Skip("it takes some seconds")
	}
	t.Setenv("MIRUVOR_PROFILE", os.DevNull)
	waittest.InVirtualTime(t, func(t *testing.T) {
		time.Sleep(30 * 365 * 24 * time.Hour)         // a bubble begins in 2000, before the epoch of versions
		t.Cleanup(func() { time.Sleep(time.Minute) }) // in virtual time, until the last timeouts have ended
		s := &scene{cluster: startCluster(t, NewSite(io.Discard), layout{stores: 3, shards: 4, routers: 2}), tokens: map[tenant]string{}}
		var err error
		s.admin, err = pdclient.Open([]string{s.driver.Addr()}, pdclient.Options{Dial: s.site.Dial()})
		s.must(err)
		t.Cleanup(func() { s.admin.Close() })
		s.createTenants(0)
		s.awaitRest()
		test(s)
	})
}

// beside repeats a command through the second router until the result is called.
func (s *scene) beside(as tenant, pause time.Duration, command func(n int) []string) (stop func()) {
	conn, stopped := s.connect(s.routers[1], as), make(chan struct{})
	go func() {
		for n := 1; ; n++ {
			conn.Send(redistest.Encode(command(n)...))
			if got, err := conn.Read(); err != nil || strings.HasPrefix(got, "-") {
				s.t.Errorf("%s: another client gets %q, %v", as, got, err)
			}
			select {
			case <-stopped:
				return
			case <-time.After(pause):
			}
		}
	}()
	return func() { stopped <- struct{}{} }
}

func (s *scene) wantSwept(conn *redistest.Conn, what, reply string, atLeast int) {
	s.t.Helper()
	if n, _ := strconv.Atoi(strings.Trim(reply, ":\r\n")); n < atLeast {
		s.t.Errorf("%s: got %q, want at least %d", what, reply, atLeast)
	} else if left := conn.Do("keys", "v:*"); left != "*0\r\n" {
		s.t.Errorf("%s: %.40q remain", what, left)
	}
}

func TestAScriptEndsWhileItsKeysExpire(t *testing.T) {
	inSceneWithLatency(t, func(s *scene) {
		for _, as := range []tenant{oneShardTenant, spreadTenant, rootTenant} {
			conn := s.connect(s.router, as)
			for _, c := range []struct {
				name, fill, sweep string
				keys              int
				inMulti           bool
			}{
				{name: "sum", fill: fillStrings, sweep: sumAndDelete, keys: 6000},
				{name: "wide sum", fill: fillStrings, sweep: sumAndDelete, keys: wideKeys},
				{name: "KEYS in MULTI", fill: fillStrings, sweep: listAndDelete, keys: 6000, inMulti: true},
				{name: "fields", fill: fillHashes, sweep: countFields, keys: 6000},
			} {
				if got := conn.Do("eval", c.fill, "0", strconv.Itoa(c.keys), "0"); got != "$-1\r\n" {
					s.t.Fatalf("%s, %s: %q", as, c.name, got)
				}
				filled := time.Now()
				stop := s.beside(as, 10*time.Millisecond, func(int) []string {
					return []string{"exists", fmt.Sprint("v:", time.Since(filled).Milliseconds()%300+1), fmt.Sprint("v:", time.Since(filled).Milliseconds())}
				})
				if c.inMulti {
					conn.Do("multi")
				}
				got := conn.Do("eval", c.sweep, "0", strconv.Itoa(c.keys))
				if c.inMulti {
					got = strings.TrimPrefix(conn.Do("exec"), "*1\r\n")
				}
				stop()
				s.wantSwept(conn, fmt.Sprint(as, ", ", c.name), got, c.keys/2)
			}
		}
	})
}

// The script claims only the range of its keys. The other client's writes go on, and cause evictions.
func TestAScriptEndsWhileItsKeysAreEvicted(t *testing.T) {
	inSceneWithLatency(t, func(s *scene) {
		for _, as := range []tenant{oneShardTenant, spreadTenant} {
			const keys = 2 * wideKeys
			s.must(s.miructl(s.t.Context(), fmt.Sprint("quota set --evict allkeys-lru --namespace ", as, " --keys ", keys)))
			time.Sleep(2 * time.Second) // in virtual time, until the routers know the quota
			conn := s.connect(s.router, as)
			conn.Do("eval", fillStrings, "0", strconv.Itoa(keys), "1000000")
			stop := s.beside(as, 50*time.Millisecond, func(n int) []string {
				command := []string{"mset"}
				for i := range 200 {
					command = append(command, fmt.Sprint("w:", n, ":", i), "v")
				}
				return command
			})
			got := conn.Do("eval", sumAndDelete, "0", strconv.Itoa(keys))
			stop()
			s.wantSwept(conn, string(as), got, keys*3/4)
		}
	})
}
