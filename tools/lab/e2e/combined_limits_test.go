package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/shard/command"
)

// heavyLoadTime is longer than a script may run, and than several election timeouts.
const heavyLoadTime = 6 * time.Second

// The combined process has its least memory, and leads all shards. No cgroup is used, so that a failure shows the peak.
func TestMemoryLimitAndLeadersHoldInACombinedProcess(t *testing.T) {
	skipIfShort(t)
	for _, cores := range []int{1, 4} {
		t.Run(fmt.Sprint("cores=", cores), func(t *testing.T) { strainCombined(t, cores) })
	}
}

func strainCombined(t *testing.T, cores int) {
	const limit = memory.MinStore + memory.MinRouter
	c := planCluster(t, 3, 4, "--no-sleep", "--memory="+limit.String())
	store, embedded := c.stores[0], newRouter(t, t.TempDir(), "")
	store.spec.Args = append(store.spec.Args, fmt.Sprint("--cores=", cores))
	store.embed(embedded)
	c.pd.spec.Args = append(c.pd.spec.Args, "--reads-lease")
	c.begin()
	c.leadAllFrom(1)
	c.router = embedded
	c.writeLargestValues()
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	s := newSlowClients(ctx, c, int(memory.MinRouter/memory.MiB))
	terms := c.termsOfShards()
	check := func(load string) {
		peak := memory.Size(int64(store.peakResidentBytes()) + store.logBytes())
		t.Logf("after %s: at most %d MiB of %v, resident and on tmpfs", load, peak/memory.MiB, limit)
		if peak > limit {
			t.Fatal("the process exceeded its memory")
		}
		if now := c.termsOfShards(); !slices.Equal(now, terms) {
			t.Fatalf("the terms have changed from %v to %v", terms, now)
		}
	}

	c.leaveReturnedValues()
	check("writes whose replies are not read")
	c.repeatCommands(16, worstScripts())
	check("scripts")
	c.repeatCommands(32, largestReplies())
	check("replies")
	c.repeatCommands(100, [][]string{{"ping"}, {"get", "small"}})
	check("endless pipelines")

	for _, load := range []func(){s.fillCaches, s.leaveResponses, s.queueTransactions, s.sendHalfMessages, s.leaveHTTPValues, s.leaveScans} {
		load()
	}
	for _, args := range largestReplies() {
		for range 32 {
			s.dial(embedded.redis, strings.Repeat(redistest.Encode(args...), 8))
		}
	}
	c.repeatCommands(4, slices.Concat(worstScripts(), largestReplies()))
	check("both, beside clients that do not read")
	if embedded.metric(t, "miruvor_router_memory_denials_total", "") == 0 {
		t.Error("the loads did not reach the router's ceiling")
	}

	leave()
	newcomer := newEveryProtocol(t, embedded)
	eventually(t, time.Minute, "the router serves the largest values again", func() error { return newcomer.roundTrip(command.MaxValue) })
	check("the clients have left")
}

// worstScripts run until they reach the limit of their time or memory.
func worstScripts() (commands [][]string) {
	for _, source := range []string{
		"while true do end",
		"while true do redis.call('get', 'value') end",
		"for i = 1, 1e9 do redis.call('hget', 'hash', i) end",
		"local t = {} for i = 1, 1e9 do t[i] = {id = i} end",
		"local s = 'x' while true do s = s .. s end",
		"while true do local s = string.rep('x', 7e6) end",
		"return string.rep('a', 1e5):find('.-.-.-.-b')",
		"local t = {} for i = 1, 2e5 do t[i] = -i end while true do table.sort(t) cjson.decode(cjson.encode(t)) end",
		"local x = 0 " + strings.Repeat("x = x + 1 ", 9900) + "while true do end", // the compiler cannot be interrupted
	} {
		commands = append(commands, []string{"eval", source, "0"})
	}
	return commands
}

func largestReplies() [][]string {
	return [][]string{
		{"get", "value"},
		{"mget", "value", "other"},
		{"hgetall", "hash"},
		{"lrange", "list", "0", "-1"},
		{"eval", "return redis.call('lrange', 'list', 0, 49)", "0"},
		{"set", "value", "v", "nx", "get"},
	}
}

func (c *cluster) writeLargestValues() {
	conn, value := redistest.Dial(c.t, c.router.redis), strings.Repeat("v", command.MaxValue)
	commands := [][]string{{"set", "value", value}, {"set", "other", value[1024:]}}
	for i := range 100 {
		fields := []string{"hset", "hash"}
		for field := range 600 {
			fields = append(fields, fmt.Sprint(600*i+field), value[:100])
		}
		commands = append(commands, fields, []string{"rpush", "list", value[:80_000]})
	}
	for _, args := range slices.Concat(commands, largestReplies()) {
		if reply := conn.Do(args...); reply[0] == '-' {
			c.t.Fatalf("%s: %s", args[:2], reply)
		}
	}
}

// repeatCommands sends each command again and again on connections of its own, and discards the replies.
func (c *cluster) repeatCommands(connections int, commands [][]string) {
	var clients sync.WaitGroup
	defer clients.Wait()
	end := time.Now().Add(heavyLoadTime)
	for _, args := range slices.Repeat(commands, connections) {
		conn, err := net.Dial("tcp", c.router.redis)
		if err != nil {
			c.t.Fatal(err)
		}
		conn.SetDeadline(end)
		request := redistest.Encode(args...)
		request = strings.Repeat(request, 1+(16<<10)/len(request))
		clients.Go(func() {
			for err == nil {
				_, err = io.WriteString(conn, request)
			}
		})
		clients.Go(func() {
			defer conn.Close()
			conn.(*net.TCPConn).SetLinger(0)
			io.Copy(io.Discard, conn)
		})
	}
}

// leaveReturnedValues asks for over a gigabyte in replies to writes, and reads only the first byte of each client.
// The clients come in groups, because the store would refuse most of them at once.
func (c *cluster) leaveReturnedValues() {
	ctx, leave := context.WithCancel(c.t.Context())
	defer leave()
	s := slowClients{ctx: ctx, c: c}
	for range 30 {
		var group [10]net.Conn
		for i := range group {
			group[i] = s.dial(c.router.redis, strings.Repeat(redistest.Encode("set", "value", "v", "nx", "get"), 3))
		}
		for _, conn := range group {
			conn.SetDeadline(time.Now().Add(time.Minute))
			conn.Read(make([]byte, 1))
		}
	}
}

func (c *cluster) termsOfShards() []struct{ Term uint64 } {
	var list struct{ Shards []struct{ Term uint64 } }
	if err := c.queryJSON(&list, "shard", "ls"); err != nil || len(list.Shards) == 0 || list.Shards[0].Term == 0 {
		c.t.Fatalf("shard ls: %+v, %v", list, err)
	}
	return list.Shards
}
