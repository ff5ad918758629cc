package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Each library is an application that appends rising numbers to the list $KEY. $SEEDS has the Redis ports.
func TestEndToEndClusterClientsKeepTheirOrderThroughFailovers(t *testing.T) {
	skipIfShort(t)
	dir, program := buildFailoverClients(t, "./cluster")
	c := startSentinelCluster(t, 1, 3)
	shop := c.newApplication("shop")
	c.run("namespace set shop --redis-mode cluster")
	var seeds []string
	for _, r := range c.routers {
		seeds = append(seeds, r.redis)
	}
	var all []*application
	for name, command := range map[string][]string{
		"ioredis":  {"node", filepath.Join(dir, "cluster.ts")},
		"go-redis": {program},
		"redis-py": {"/usr/bin/python3", filepath.Join(dir, "cluster.py")},
	} {
		a := &application{t: t, name: name, dir: t.TempDir()}
		a.env = slices.Concat(shop.env, []string{"SEEDS=" + strings.Join(seeds, " "), "LEDGER=" + a.ledgerFile(), "KEY=" + name})
		a.start(command...)
		all = append(all, a)
	}
	awaitAppends(t, "the start", all)

	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP, syscall.SIGTERM} {
		lost := c.masterOf("shop", c.sentinels...)
		c.signalRouter(lost, signal)
		c.awaitSentinels(slices.Delete(slices.Clone(c.sentinels), lost, lost+1)...)
		awaitAppends(t, fmt.Sprint("the master was ", signal), all)
		if signal == syscall.SIGSTOP {
			c.signalRouter(lost, syscall.SIGCONT)
		} else {
			c.routers[lost].kill()
			c.routers[lost].start()
		}
		c.awaitSentinels(c.sentinels...)
		awaitAppends(t, "its return", all)
	}

	for _, a := range all {
		acknowledged := a.jobs("added")
		var stored []int
		if err := c.clientOf(shop, 0).LRange(t.Context(), a.name, 0, -1).ScanSlice(&stored); err != nil {
			t.Fatal(err)
		}
		if got := firstOccurrences(stored, acknowledged); !slices.Equal(got, acknowledged) {
			t.Errorf("%s: the list has %v, want %v", a.name, got, acknowledged)
		}
	}
}

// awaitAppends waits for three more pipelines of each application.
func awaitAppends(t *testing.T, after string, all []*application) {
	begin := time.Now()
	for _, a := range all {
		want := len(a.jobs("added")) + 30
		eventually(t, time.Minute, a.name+" to write after "+after, func() error {
			if got := len(a.jobs("added")); got < want {
				return fmt.Errorf("it has appended %d of %d", got, want)
			}
			return nil
		})
	}
	t.Logf("all write %v after %s", time.Since(begin).Round(time.Second), after)
}

// firstOccurrences leaves out what was in flight in a failover: it may have run without a reply, or twice.
func firstOccurrences(stored, acknowledged []int) (first []int) {
	missing := map[int]bool{}
	for _, n := range acknowledged {
		missing[n] = true
	}
	for _, n := range stored {
		if missing[n] {
			first = append(first, n)
			delete(missing, n)
		}
	}
	return first
}
