package resp_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func TestInfoCountsTheConnectionsOfItsNamespace(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := serveTenants(t, true)
		self, root := s.dial("shop"), s.dial("root")
		expect := func(connected, blocked, tracking int) {
			t.Helper()
			waittest.UntilNil(t, "INFO has the counts", func() error {
				got := self.Do("info", "clients")
				if !strings.Contains(got, fmt.Sprintf("connected_clients:%d\r", connected)) ||
					!strings.Contains(got, fmt.Sprintf("blocked_clients:%d\r\ntracking_clients:%d\r", blocked, tracking)) {
					return fmt.Errorf("%q", got)
				}
				return nil
			})
			if got := strings.Count(self.Do("client", "list"), " addr="); got != connected {
				t.Errorf("CLIENT LIST has %d lines, want %d", got, connected)
			}
		}
		waiter, cache, mover, foreign := s.dial("shop"), s.dial("shop"), s.dial("shop"), s.dial("wiki")
		waiterID, foreignID := clientField(waiter, "id"), clientField(foreign, "id")
		waiter.Send(resptest.Commands("blpop jobs 0"))
		foreign.Send(resptest.Commands("blpop jobs 0"))
		resptest.Exchange(t, cache, "client tracking on", "+OK")
		expect(4, 1, 1)
		resptest.Exchange(t, mover, "auth wiki pw", "+OK")
		expect(3, 1, 1)
		resptest.Exchange(t, root, "client unblock "+waiterID, ":1")
		expect(3, 0, 1)
		resptest.Exchange(t, root, "client kill id "+waiterID+"; client kill id "+foreignID, ":1 :1")
		expect(2, 0, 1)
		cache.Close()
		expect(1, 0, 0)
	})
}

// A command that walks over connections copies the list of them, so its allocations show the walk.
func TestCommandsDoNotWalkOverConnectionsThatTheyDoNotShow(t *testing.T) {
	for _, c := range []struct{ user, command, crowd string }{
		{"shop", "info clients", "shop"}, {"shop", "info clients", "wiki"}, {"shop", "client list", "wiki"}, {"root", "client kill id 9999", "wiki"},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			s := serveTenants(t, true)
			self := s.dial(c.user)
			const crowd, calls = 300, 200
			allocated := func() int {
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				for range calls {
					resptest.Run(self, c.command)
				}
				runtime.ReadMemStats(&after)
				return int(after.TotalAlloc-before.TotalAlloc) / calls
			}
			alone := allocated()
			for range crowd {
				s.dial(c.crowd)
			}
			if beside := allocated(); beside > alone+4*crowd {
				t.Errorf("%s allocates %d bytes beside %d connections of %s, and %d alone", c.command, beside, crowd, c.crowd, alone)
			}
		})
	}
}
