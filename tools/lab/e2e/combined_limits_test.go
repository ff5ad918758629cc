package e2e

import (
	"bufio"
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
// The test needs an otherwise idle machine: a store that gets a tenth of a core misses heartbeats under these loads.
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
	// Without --no-read-boost, a slow disk would raise GOMAXPROCS, and the process would use more cores than given.
	store.spec.Args = append(store.spec.Args, fmt.Sprint("--cores=", cores), "--no-read-boost")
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
			t.Errorf("the terms have changed from %v to %v", terms, now)
			terms = now
		}
	}

	leaveReturnedValues(embedded.connect(300))
	check("writes whose replies are not read")
	repeatCommands(embedded.connect(144), worstScripts())
	check("scripts")
	repeatCommands(embedded.connect(192), largestReplies())
	check("replies")
	repeatCommands(embedded.connect(400), [][]string{{"ping"}, {"get", "small"}})
	check("endless pipelines")

	conns := embedded.connect(252)
	busy, stalled := conns[:60], conns[60:]
	for _, load := range []func(){s.fillCaches, s.leaveResponses, s.queueTransactions, s.sendHalfMessages, s.leaveHTTPValues, s.leaveScans} {
		load()
	}
	for i, conn := range stalled {
		io.WriteString(conn, strings.Repeat(redistest.Encode(largestReplies()[i%len(largestReplies())]...), 8))
	}
	repeatCommands(busy, slices.Concat(worstScripts(), largestReplies()))
	check("both, beside clients that do not read")
	if embedded.metric(t, "miruvor_router_memory_denials_total", "") == 0 {
		t.Error("the loads did not reach the router's ceiling")
	}

	leave()
	resetAll(conns)
	embedded.awaitRoom()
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

// connect opens Redis connections before a load begins, because a full router refuses new ones.
func (p *process) connect(n int) (conns []net.Conn) {
	p.awaitRoom()
	p.t.Cleanup(func() { resetAll(conns) })
	for range n {
		conn, err := net.Dial("tcp", p.redis)
		if err != nil {
			p.t.Fatal(err)
		}
		conns = append(conns, conn)
		conn.SetDeadline(time.Now().Add(time.Minute))
		io.WriteString(conn, redistest.Encode("ping"))
	}
	for _, conn := range conns {
		if reply, err := bufio.NewReader(conn).ReadString('\n'); reply != "+PONG\r\n" {
			p.t.Fatalf("PING: %q, %v", reply, err)
		}
	}
	return conns
}

func (p *process) awaitRoom() {
	const lastingClients = 20 // the slow clients stay connected between the loads
	eventually(p.t, time.Minute, "the router to release the connections and the memory of the last load", func() error {
		if clients := p.metric(p.t, "miruvor_router_redis_clients", ""); clients > lastingClients {
			return fmt.Errorf("%.0f clients are connected", clients)
		}
		if free := p.metric(p.t, "miruvor_router_memory_free_bytes", ""); free < 48*memory.MiB {
			return fmt.Errorf("%.0f bytes are free", free)
		}
		return nil
	})
}

func resetAll(conns []net.Conn) {
	for _, conn := range conns {
		conn.(*net.TCPConn).SetLinger(0)
		conn.Close()
	}
}

// repeatCommands lets each connection repeat one of the commands, and discards the replies.
func repeatCommands(conns []net.Conn, commands [][]string) {
	defer resetAll(conns)
	var clients sync.WaitGroup
	end := time.Now().Add(heavyLoadTime)
	for i, conn := range conns {
		conn.SetDeadline(end)
		request := redistest.Encode(commands[i%len(commands)]...)
		if commands[i%len(commands)][0] == "eval" {
			clients.Go(func() { repeatScript(conn, request) })
			continue
		}
		request = strings.Repeat(request, 1+(16<<10)/len(request))
		clients.Go(func() {
			for err := error(nil); err == nil; {
				_, err = io.WriteString(conn, request)
			}
		})
		clients.Go(func() { io.Copy(io.Discard, conn) })
	}
	clients.Wait()
}

// repeatScript awaits each reply, because the router would run a pipeline of endless scripts long after the load.
func repeatScript(conn net.Conn, request string) {
	replies := bufio.NewReader(conn)
	for line, err := "+PONG\r\n", error(nil); err == nil; line, err = replies.ReadString('\n') {
		if line == "+PONG\r\n" {
			io.WriteString(conn, request+redistest.Encode("ping"))
		}
	}
}

// leaveReturnedValues sends writes that return the largest value, and reads only one byte on each connection.
// They come in groups, because the store would refuse most of them at once.
func leaveReturnedValues(conns []net.Conn) {
	defer resetAll(conns)
	for group := range slices.Chunk(conns, 10) {
		for _, conn := range group {
			io.WriteString(conn, strings.Repeat(redistest.Encode("set", "value", "v", "nx", "get"), 3))
		}
		for _, conn := range group {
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
