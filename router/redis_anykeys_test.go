package router_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// sumOf adds the values in a reply.
func sumOf(reply string) (sum int) {
	for line := range strings.SplitSeq(reply, "\r\n") {
		n, _ := strconv.Atoi(line) // lengths do not parse
		sum += n
	}
	return sum
}

// Transfers by MULTI and by scripts compete for few accounts in several shards.
func TestRedisClientsNeverSeeAPartOfATransfer(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const transfer = "redis.call('decr', KEYS[1]) redis.call('incr', KEYS[2] or ARGV[1]) return 1"
		h := livetest.Open(t, 8, router.Config{})
		accounts := strings.Fields("a b c d e f")
		transfers := []func(c *redistest.Conn, from, to string) string{
			func(c *redistest.Conn, from, to string) string {
				c.Do("multi")
				c.Do("decr", from)
				c.Do("incr", to)
				return c.Do("exec")
			},
			func(c *redistest.Conn, from, to string) string { return c.Do("eval", transfer, "2", from, to) },
			func(c *redistest.Conn, from, to string) string { return c.Do("eval", transfer, "1", from, to) },
		}
		reads := [][]string{{"mget"}, {"eval", "return redis.call('mget', unpack(ARGV))", "0"}}
		var mu sync.Mutex
		want := map[string]int{}
		var clients sync.WaitGroup
		for i := range 2 * len(transfers) {
			c := redistest.Dial(t, h.Router.RedisAddr())
			clients.Go(func() {
				for range 30 {
					order := rand.Perm(len(accounts))
					from, to := accounts[order[0]], accounts[order[1]]
					if got := transfers[i%len(transfers)](c, from, to); got[0] == '-' {
						t.Errorf("transfer %d: %q", i, got)
						return
					}
					mu.Lock()
					want[from]--
					want[to]++
					mu.Unlock()
					if got := c.Do(append(reads[i%len(reads)], accounts...)...); got[0] != '*' || sumOf(got) != 0 {
						t.Errorf("safety violation: read %d: %q", i, got)
						return
					}
				}
			})
		}
		clients.Wait()
		for account, balance := range want {
			if got := h.Get(t, account); got != fmt.Sprint(balance) {
				t.Errorf("safety violation: %s holds %s, want %d", account, got, balance)
			}
		}
	})
}
