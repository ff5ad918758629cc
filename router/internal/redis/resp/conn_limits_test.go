package resp_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/routing/transact"
)

func TestExcessClientIsRejected(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s, addr := resptest.Serve(t, resptest.NewStore(), func(c *resp.Config) { c.MaxClients = 2 })
		first := redistest.Dial(t, addr)
		first.Do("ping")
		redistest.Dial(t, addr).Do("ping")
		third := redistest.Dial(t, addr)
		if got := third.Answer(); got != "-ERR max number of clients reached\r\n" {
			t.Fatal(got)
		}
		if _, err := third.Read(); err == nil {
			t.Fatal("the connection stayed")
		}
		first.Close()
		waittest.Until(t, "the place is free again", func() bool { return s.Clients() == 1 })
		redistest.Dial(t, addr).Do("ping")
	})
}

func TestAnOversizedCommandIsSkippedAndRefused(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	c := redistest.Dial(t, addr)
	large := strings.Repeat("v", 17<<20)
	if got := c.Do("rpush", "a", large); !strings.HasPrefix(got, "-ERR the command has more than 16777216 bytes") {
		t.Fatalf("%.100q", got)
	}
	if got := c.Do("set", "a", large[:4<<20]); got != "+OK\r\n" {
		t.Fatalf("%.100q", got)
	}
	if got := c.Do("get", "a"); len(got) != 4<<20+len("$4194304\r\n\r\n") {
		t.Fatalf("an answer of %d bytes", len(got))
	}
	if got := c.Do("set", strings.Repeat("k", 4097), "v"); got != "-ERR the key has more than 4096 bytes, the maximum\r\n" {
		t.Fatal(got)
	}
	if got := c.Do("get", strings.Repeat("k", 4097)); got != "$-1\r\n" {
		t.Fatal(got)
	}
}

func TestTotalClientMemoryIsBounded(t *testing.T) {
	slowtest.Skip(t)
	m := resptest.NewStore()
	_, addr := resptest.Serve(t, m, func(c *resp.Config) { c.MaxHeldBytes = 16 << 20 })
	value := strings.Repeat("v", 4<<20)
	var holders []*redistest.Conn
	for range 4 { // each sends all but the end of a command
		c := redistest.Dial(t, addr)
		whole := redistest.Encode("set", "a", value)
		c.Send(whole[:len(whole)-10])
		holders = append(holders, c)
	}
	c := redistest.Dial(t, addr)
	waittest.Until(t, "all that they sent is held", func() bool {
		_, held, _ := strings.Cut(c.Do("info", "memory"), "\r\nheld_bytes:")
		held, _, _ = strings.Cut(held, "\r\n")
		n, err := strconv.Atoi(held)
		return err == nil && n > 4*(4<<20-64<<10)
	})
	if got := c.Do("set", "b", value); !strings.HasPrefix(got, "-TRYAGAIN this router's memory limit") {
		t.Fatalf("a further large command: %q", got)
	}
	if got := c.Do("set", "c", "small"); got != "+OK\r\n" {
		t.Fatalf("a small command suffers: %q", got)
	}
	for _, h := range holders {
		h.Close()
	}
	waittest.Until(t, "there is room again", func() bool { return c.Do("set", "b", value) == "+OK\r\n" })
	if got := redistest.Dial(t, addr).Do("mget", "b", "b"); len(got) < 8<<20 {
		t.Fatalf("%.100q", got)
	}
}

func TestAnnouncedLengthAllocatesNothing(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), func(c *resp.Config) { c.MaxHeldBytes = 16 << 20 })
	for range 50 {
		c := redistest.Dial(t, addr)
		c.Send("*2147483647\r\n$16000000\r\nabc")
	}
	if got := redistest.Dial(t, addr).Do("set", "a", strings.Repeat("v", 4<<20)); got != "+OK\r\n" {
		t.Fatal(got)
	}
}

func TestClientThatDoesNotReadIsDisconnected(t *testing.T) {
	m := resptest.NewStore()
	s, addr := resptest.Serve(t, m, func(c *resp.Config) { c.WriteTimeout = 100 * time.Millisecond })
	redistest.Dial(t, addr).Do("set", "a", strings.Repeat("v", 1<<20))
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	request := redistest.Encode("get", "a")
	go func() { _, _ = io.WriteString(nc, strings.Repeat(request, 2000)) }()
	if _, err := io.ReadFull(nc, make([]byte, 1)); err != nil { // it is a client, and takes no more
		t.Fatal(err)
	}
	waittest.Until(t, "the one that does not read is gone", func() bool { return s.Clients() == 1 })
}

// The reply to a multi-key command is never buffered whole in addition to its values.
func TestALargeReplyIsStreamed(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const value, keys = 1 << 20, 20
		c := play(t, generous{resptest.NewStore(), make([]byte, value)}, strings.NewReader(resptest.Commands("mget"+strings.Repeat(" a", keys))))
		if c.heard.Len() < keys*value || c.largest > 3*value {
			t.Errorf("an answer of %d bytes was written from a buffer of %d", c.heard.Len(), c.largest)
		}
	})
}

// The write timeout applies to each part of a reply, not to the whole.
func TestSlowReaderStaysConnected(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const patience = time.Second // less than the whole takes
		_, addr := resptest.Serve(t, resptest.NewStore(), func(c *resp.Config) { c.WriteTimeout = patience })
		redistest.Dial(t, addr).Do("set", "a", strings.Repeat("v", 4<<20))
		nc, err := nettest.Dial(t.Context(), addr)
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		_, _ = io.WriteString(nc, redistest.Encode(append([]string{"mget"}, slices.Repeat([]string{"a"}, 10)...)...))
		began := time.Now()
		for read := int64(0); read < 40<<20; {
			n, err := io.CopyN(io.Discard, nc, 256<<10)
			if read += n; err != nil {
				t.Fatalf("after %d MiB: %v", read>>20, err)
			}
			time.Sleep(10 * time.Millisecond)
		}
		if took := time.Since(began); took < patience {
			t.Errorf("it took %v only: the test says nothing", took)
		}
	})
}

func TestClientDisconnectsMidRequest(t *testing.T) {
	s, addr := resptest.Serve(t, resptest.NewStore(), nil)
	for _, half := range []string{"*", "*3\r\n$3\r\nset\r\n$1", "*3\r\n$3\r\nset\r\n$1\r\na\r\n$100000\r\nabc", "PIN", `set a "`} {
		c := redistest.Dial(t, addr)
		c.Send(half)
		c.Close()
	}
	waittest.Until(t, "all are gone", func() bool { return s.Clients() == 0 })
}

// A partial command must make progress. An idle connection never times out.
func TestAPartialCommandTimesOut(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s, addr := resptest.Serve(t, resptest.NewStore(), func(c *resp.Config) { c.CommandTimeout = 100 * time.Millisecond })
		silent := redistest.Dial(t, addr)
		silent.Do("ping")
		for _, half := range []string{"*", "*3\r\n$3\r\nset\r\n$1\r\na\r\n$4000000\r\nabc", resptest.Pipeline("set a 1") + "PIN"} {
			c := redistest.Dial(t, addr)
			c.Send(half)
			answer := c.Answer()
			if answer == "+OK\r\n" { // of what was whole
				answer = c.Answer()
			}
			if answer != "-ERR the rest of the command did not come within 100ms\r\n" {
				t.Errorf("%q: %q", half, answer)
			}
		}
		trickle := redistest.Dial(t, addr)
		trickle.Send("*3\r\n$3\r\nset\r\n$1\r\na\r\n$4000000\r\n")
		gone := make(chan struct{})
		go func() {
			defer close(gone)
			trickle.Trickle("v", time.Millisecond)
		}()
		<-gone
		waittest.Until(t, "only the silent one is left", func() bool { return s.Clients() == 1 })
		if got := silent.Do("ping"); got != "+PONG\r\n" {
			t.Error(got)
		}
	})
}

// A client is served as long as it makes progress.
func TestASlowClientIsServed(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		_, addr := resptest.Serve(t, resptest.NewStore(), func(c *resp.Config) { c.CommandTimeout = 3 * time.Second })
		c := redistest.Dial(t, addr)
		whole := redistest.Encode("set", "a", strings.Repeat("v", 1<<20)) + redistest.Encode("get", "b")
		for len(whole) > 0 { // takes longer than one timeout, in parts that do not
			part := whole[:min(len(whole), 64<<10)]
			c.Send(part)
			whole = whole[len(part):]
			<-time.After(200 * time.Millisecond) // it is slow on purpose
		}
		if set, get := c.Answer(), c.Answer(); set != "+OK\r\n" || get != "$-1\r\n" {
			t.Error(set, get)
		}
	})
}

func TestShutdownDrainsCommands(t *testing.T) {
	m := resptest.NewStore()
	s, addr := resptest.Serve(t, m, nil)
	idle, busy := redistest.Dial(t, addr), redistest.Dial(t, addr)
	idle.Do("ping")
	g := closeGate(m, "a")
	busy.Send(resptest.Pipeline("set a 1"))
	g.await(t, "a")
	stopped := make(chan struct{})
	go func() {
		s.Stop(t.Context())
		close(stopped)
	}()
	if _, err := idle.Read(); err == nil {
		t.Fatal("an idle connection stayed")
	}
	g.open("a")
	if got := busy.Answer(); got != "+OK\r\n" {
		t.Fatal(got)
	}
	<-stopped
}

// Both servers get the same raw input.
func TestProtocolErrorsMatchRedis(t *testing.T) {
	redis := redistest.Redis70(t)
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	for _, input := range []string{
		"*1\r\n+PING\r\n", "*x\r\n", "*3000000000\r\n", "*01\r\n$4\r\nPING\r\n", "*1\r\n$x\r\n", "*1\r\n$-1\r\n", "*1\r\n$536870913\r\n",
		"*" + strings.Repeat("1", 70_000), "*1\r\n$" + strings.Repeat("1", 70_000), strings.Repeat("a", 70_000),
		"set a \"b\r\n", "set a 'b\r\n", "set a \"b\"c\r\n", "*1\r\n\r\nPING\r\n",
		"*0\r\n*-1\r\n\r\n  \r\nPING\r\n", "PING\n", "ping  'a b'  \r\n", `echo "\x41\n\"\t\\"` + "\r\n", `echo 'it\'s \n'` + "\r\n", "echo \"\"\r\n",
		"*1\r\n$4\r\nPINGxx", "*1\rx$4\rxPING\r\n",
	} {
		theirs, ours := redistest.Dial(t, redis), redistest.Dial(t, addr)
		theirs.Send(input)
		ours.Send(input)
		want, wantErr := theirs.Read()
		got, gotErr := ours.Read()
		if got != want || (gotErr == nil) != (wantErr == nil) {
			t.Errorf("%.60q: redis says %q (%v), this one %q (%v)", input, want, wantErr, got, gotErr)
		}
		if len(input) < 100 && replies(t, input) != want { // long lines: TestTheLineLimitDoesNotDependOnInputSplits
			t.Errorf("%q: the reply to the input in parts is not %q", input, want)
		}
		if !strings.HasPrefix(want, "-ERR Protocol") {
			continue
		}
		if rest, err := ours.Read(); err == nil {
			t.Errorf("%.60q: the connection stayed: %q", input, rest)
		}
	}
}

// Rejecting a TLS client needs its handshake. A silent one must not block others.
func TestSilentRejectedClientDoesNotBlockAccept(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		encryption := tlstest.Certificate(t)
		encryption.ServerName = "127.0.0.1"
		s, addr := resptest.Serve(t, resptest.NewStore(), func(c *resp.Config) { c.MaxClients, c.TLS = 1, encryption })
		redistest.Dial(t, addr)
		waittest.Until(t, "the only place is taken", func() bool { return s.Clients() == 1 })
		redistest.Dial(t, addr) // the silent one
		began := time.Now()
		third, err := nettest.Dial(t.Context(), addr)
		if err != nil {
			t.Fatal(err)
		}
		defer third.Close()
		if said, _ := io.ReadAll(tls.Client(third, encryption)); string(said) != "-ERR max number of clients reached\r\n" {
			t.Errorf("the third client hears %q", said)
		}
		s.Stop(t.Context())
		if waited := time.Since(began); waited > 0 {
			t.Errorf("the silent client has delayed the rejection or the server's end by %v", waited)
		}
	})
}

// forgetful takes whatever it is given, and has nothing.
type forgetful struct{ *resptest.Store }

func (forgetful) Start(_ context.Context, r *kvpb.Request, respond func(*kvpb.Response)) {
	if r.GetPut() != nil {
		respond(&kvpb.Response{Answer: &kvpb.Response_Put{Put: &kvpb.PutResponse{Applied: true}}})
		return
	}
	respond(&kvpb.Response{Answer: &kvpb.Response_Get{Get: &kvpb.GetResponse{}}})
}

// Pooled connections are mostly idle, so they must release the memory of their last command.
func TestAnIdleClientHoldsNoBuffers(t *testing.T) {
	slowtest.Skip(t)
	const clients = 20
	_, addr := resptest.Serve(t, forgetful{resptest.NewStore()}, nil)
	var keys []string
	for i := range 50_000 {
		keys = append(keys, strconv.Itoa(i))
	}
	mget := redistest.Encode(append([]string{"mget"}, keys...)...)
	set := redistest.Encode("set", "a", strings.Repeat("v", len(mget)))
	for what, command := range map[string]string{"a large value": set, "many keys": mget} {
		var idle []*redistest.Conn
		for range clients {
			c := redistest.Dial(t, addr)
			c.Do("ping")
			idle = append(idle, c)
		}
		before := inUse() // includes what a connection costs by itself
		for _, c := range idle {
			c.Send(command)
			c.Answer()
		}
		// The server cleans up after it has sent the answer.
		waittest.Until(t, "a client holds less than half of its command with "+what, func() bool {
			return (inUse()-before)/clients < int64(len(command)/2)
		})
	}
}

func inUse() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// generous has the same value under every key.
type generous struct {
	*resptest.Store
	value []byte
}

func (g generous) Start(_ context.Context, r *kvpb.Request, respond func(*kvpb.Response)) {
	value := bytes.Clone(g.value)
	if r.GetDelete() != nil {
		respond(&kvpb.Response{Answer: &kvpb.Response_Delete{Delete: &kvpb.DeleteResponse{Existed: true, Previous: &kvpb.Record{Value: value}}}})
		return
	}
	respond(&kvpb.Response{Answer: &kvpb.Response_Get{Get: &kvpb.GetResponse{Found: true, Value: value}}})
}

// Many small values count as much as one large value.
func TestMemoryPerCommandIsBounded(t *testing.T) {
	_, addr := resptest.Serve(t, generous{resptest.NewStore(), make([]byte, 30<<10)}, func(c *resp.Config) { c.MaxHeldBytes = 16 << 20 })
	c := redistest.Dial(t, addr)
	mget := []string{"mget"}
	for i := range 2000 {
		mget = append(mget, strconv.Itoa(i))
	}
	if got := c.Do(mget...); !strings.HasPrefix(got, "-ERR 'mget' needs more memory than this router has") {
		t.Errorf("60 MB where 16 are allowed: %.100q", got)
	}
	if got := c.Do(mget[:400]...); !strings.HasPrefix(got, "*399\r\n$30720\r\n") {
		t.Errorf("%.100q", got)
	}
	if info := c.Do("info", "memory"); !strings.Contains(info, "\r\nheld_bytes:0\r\n") {
		t.Errorf("something is still held: %q", info)
	}
}

// GETDEL returns the deleted value even when the budget is exhausted.
func TestPreviousValuesCountTowardTheBudget(t *testing.T) {
	_, addr := resptest.Serve(t, generous{resptest.NewStore(), make([]byte, 4<<20)}, func(c *resp.Config) {
		c.MaxHeldBytes, c.Pipelines = 16<<20, resp.PipelinesConcurrent
	})
	greedy, other := redistest.Dial(t, addr), redistest.Dial(t, addr)
	var commands []string
	for i := range 20 {
		commands = append(commands, "getdel "+strconv.Itoa(i))
	}
	greedy.Send(resptest.Pipeline(commands...)) // and reads nothing for now
	waittest.Until(t, "others have to wait", func() bool { return strings.HasPrefix(other.Do("get", "a"), "-TRYAGAIN this router") })
	for range commands {
		if got := greedy.Answer(); !strings.HasPrefix(got, "$4194304\r\n") {
			t.Fatalf("%.100q", got)
		}
	}
	waittest.Until(t, "there is room again", func() bool { return strings.HasPrefix(other.Do("get", "a"), "$4194304\r\n") })
}

func (g generous) StartTxn(_ context.Context, r *kvpb.Request, _ transact.Options, respond resptest.RespondFunc) {
	resptest.ReadEach(g, r, respond)
}

func (s forgetful) StartTxn(_ context.Context, r *kvpb.Request, _ transact.Options, respond resptest.RespondFunc) {
	resptest.ReadEach(s, r, respond)
}
