package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// Five libraries share one namespace. Each increments a counter on the master, which its ledger calls
// "added", and reads it from a replica, which it calls "ran".
func TestEndToEndLibrariesFollowSentinel(t *testing.T) {
	skipIfShort(t)
	commands := buildSentinelClients(t)
	c := startSentinelCluster(t, 1, 3)
	shop := c.newApplication("shop")
	first := c.masterOf("shop", c.sentinels...)
	others := slices.Delete(slices.Clone(c.sentinels), first, first+1)

	var all []*application
	start := func(name, library string, sentinels ...string) {
		a := &application{t: t, name: name, dir: t.TempDir()}
		ports := strings.ReplaceAll(strings.Join(sentinels, " "), "127.0.0.1:", "")
		a.env = slices.Concat(shop.env, []string{"SENTINELS=" + ports, "LEDGER=" + a.ledgerFile(), "KEY=" + name})
		a.start(commands[library]...)
		all = append(all, a)
	}
	for library := range commands {
		start(library, library, c.sentinels[first], others[0], others[1]) // its Sentinel freezes with the master
	}
	start("node-redis-by-events", "node-redis", others...) // only an event can tell it of the freeze
	awaitNewJobs(t, "the start", all)

	signal := func(s syscall.Signal) {
		if err := c.routers[first].child.Signal(s); err != nil {
			t.Fatal(err)
		}
	}
	signal(syscall.SIGSTOP)
	awaitNewJobs(t, "the freeze of the master", all)
	c.awaitSentinels(others...)
	second := c.masterOf("shop", others...)
	expectNoSwitch := func(after string) {
		c.awaitSentinels(c.sentinels...)
		awaitNewJobs(t, after, all)
		if got := c.masterOf("shop", c.sentinels...); got != second {
			t.Fatalf("after %s the master moved from the healthy router %d to router %d", after, second, got)
		}
	}
	signal(syscall.SIGCONT)
	expectNoSwitch("its thaw")

	c.routers[first].kill()
	c.awaitSentinels(others...)
	awaitNewJobs(t, "its death", all)
	before := map[*application]int{}
	for _, a := range all {
		before[a] = len(a.jobs("added"))
	}
	c.routers[first].start()
	expectNoSwitch("its return")
	for _, a := range all {
		replies := a.jobs("added")[before[a]-1:]
		if growth, calls := slices.Max(replies)-replies[0], len(replies)-1; growth != calls {
			t.Errorf("%s: %d calls raised the counter by %d", a.name, calls, growth)
		}
	}

	c.routers[second].kill()
	awaitNewJobs(t, "the death of the second master", all)
}

// buildFailoverClients returns a directory with the programs for Node.js and Python, and the program of a Go package.
func buildFailoverClients(t *testing.T, goPackage string) (dir, program string) {
	dir = t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/libraries/sentinel")); err != nil {
		t.Fatal(err)
	}
	program = filepath.Join(dir, "program")
	installLibraries(t, dir, tool(t, "npm"), "ci", "--omit=dev", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund", "--fetch-retries=0")
	installLibraries(t, "testdata/libraries/go", "go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", program, goPackage)
	return dir, program
}

// buildSentinelClients returns the command of each library's program.
func buildSentinelClients(t *testing.T) map[string][]string {
	dir, program := buildFailoverClients(t, "./sentinel")
	node := filepath.Join(dir, "main.ts")
	return map[string][]string{
		"node-redis": {"node", node, "node-redis"},
		"ioredis":    {"node", node, "ioredis"},
		"go-redis":   {program, "go-redis"},
		"rueidis":    {program, "rueidis"},
		"redis-py":   {"/usr/bin/python3", filepath.Join(dir, "main.py")}, // Debian's, which finds Debian's packages
	}
}
