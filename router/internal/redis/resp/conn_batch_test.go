package resp_test

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/shard/write"
)

// gate keeps back the requests of some keys until the test lets them go.
type gate struct {
	mu   sync.Mutex
	held map[string][]func()
}

// close keeps back what concerns the keys from now on.
func closeGate(m *resptest.Store, keys ...string) *gate {
	g := &gate{held: map[string][]func(){}}
	m.Mu.Lock()
	defer m.Mu.Unlock()
	m.Hold = func(r *kvpb.Request, carryOut func()) bool {
		key := keyOf(r)
		if !slices.Contains(keys, key) {
			return false
		}
		g.mu.Lock()
		defer g.mu.Unlock()
		g.held[key] = append(g.held[key], carryOut)
		return true
	}
	return g
}

func keyOf(r *kvpb.Request) string {
	switch call := r.Call.(type) {
	case *kvpb.Request_Get:
		return string(call.Get.Key)
	case *kvpb.Request_Put:
		return string(call.Put.Key)
	case *kvpb.Request_Increment:
		return string(call.Increment.Key)
	case *kvpb.Request_BatchWrite:
		return string(write.Of(call.BatchWrite.Writes[0]).Key)
	}
	return ""
}

// await returns once something is held for the key.
func (g *gate) await(t *testing.T, key string) {
	t.Helper()
	waittest.Until(t, "a request for "+key+" was held", func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		return len(g.held[key]) > 0
	})
}

func (g *gate) open(key string) {
	g.mu.Lock()
	held := g.held[key]
	g.held[key] = nil
	g.mu.Unlock()
	for _, carryOut := range held {
		carryOut()
	}
}

func TestAConcurrentPipelineRepliesInOrder(t *testing.T) {
	m := resptest.NewStore()
	_, addr := resptest.Serve(t, m, resptest.Concurrent)
	c := redistest.Dial(t, addr)
	g := closeGate(m, "a", "b", "c")
	c.Send(resptest.Pipeline("set a 1", "set b 2", "set c 3", "ping"))
	for _, key := range []string{"a", "b", "c"} {
		g.await(t, key) // all are in flight although none was answered
	}
	g.open("c")
	g.open("b")
	g.open("a")
	for _, want := range []string{"+OK\r\n", "+OK\r\n", "+OK\r\n", "+PONG\r\n"} {
		if got := c.Answer(); got != want {
			t.Fatalf("%q, want %q", got, want)
		}
	}
}

func TestCommandsOnOneKeyRunInOrder(t *testing.T) {
	m := resptest.NewStore()
	_, addr := resptest.Serve(t, m, resptest.Concurrent)
	c := redistest.Dial(t, addr)
	g := closeGate(m, "a")
	c.Send(resptest.Pipeline("set a 1", "get a", "append a 2", "get a", "mget b a"))
	g.await(t, "a")
	if n := m.Count(); n != 1 {
		t.Fatalf("%d requests were started before the first was answered", n)
	}
	m.Mu.Lock()
	m.Hold = nil
	m.Mu.Unlock()
	g.open("a")
	for _, want := range []string{"+OK\r\n", "$1\r\n1\r\n", ":2\r\n", "$2\r\n12\r\n", "*2\r\n$-1\r\n$2\r\n12\r\n"} {
		if got := c.Answer(); got != want {
			t.Fatalf("%q, want %q", got, want)
		}
	}
}

func TestConsecutiveWritesOfOneKeyAreMerged(t *testing.T) {
	m := resptest.NewStore()
	_, addr := resptest.Serve(t, m, resptest.Concurrent)
	c := redistest.Dial(t, addr)
	// The gate makes sure that the rest arrives as one: it is read while the
	// first is in flight.
	g := closeGate(m, "gate")
	c.Send(resptest.Pipeline("set gate 1"))
	g.await(t, "gate")
	c.Send(resptest.Pipeline("incr n", "incr n", "incrby n x", "set n 7 get", "incr n", "get n"))
	g.open("gate")
	for _, want := range []string{"+OK\r\n", ":1\r\n", ":2\r\n", "-ERR value is not an integer or out of range\r\n", "$1\r\n2\r\n", ":8\r\n", "$1\r\n8\r\n"} {
		if got := c.Answer(); got != want {
			t.Fatalf("%q, want %q", got, want)
		}
	}
	if n := m.Count(); n != 3 { // the gate, the writes, the read
		t.Errorf("%d requests for the pipeline, want 3", n)
	}
}

// This holds for any number of such commands in a pipeline.
func TestLargePreviousValuesAreReturnedInFull(t *testing.T) {
	m := resptest.NewStore()
	_, addr := resptest.Serve(t, m, nil)
	c := redistest.Dial(t, addr)
	value := strings.Repeat("x", 4<<20)
	c.Do("set", "large", value)
	g := closeGate(m, "gate")
	c.Send(resptest.Pipeline("set gate 1"))
	g.await(t, "gate")
	c.Send(resptest.Pipeline("setnx large 1", "setnx large 1", "getex large ex 100", "getex large ex 100", "set large 1 get"))
	g.open("gate")
	for range 3 {
		c.Answer()
	}
	for i := range 3 {
		if got := c.Answer(); !strings.Contains(got, value) {
			t.Errorf("answer %d is %.20q", i, got)
		}
	}
}

func TestReadsOfOneKeyShareARequest(t *testing.T) {
	m := resptest.NewStore()
	_, addr := resptest.Serve(t, m, resptest.Concurrent)
	c := redistest.Dial(t, addr)
	g := closeGate(m, "gate")
	c.Send(resptest.Pipeline("set gate 1"))
	g.await(t, "gate")
	c.Send(resptest.Pipeline("get a", "get a", "get b", "get a"))
	g.open("gate")
	c.Answer()
	for range 4 {
		c.Answer()
	}
	if n := m.Count(); n != 3 { // the gate, a, b
		t.Errorf("%d requests for the pipeline, want 3", n)
	}
}

func TestASlowReplyDelaysOnlyLaterReplies(t *testing.T) {
	m := resptest.NewStore()
	_, addr := resptest.Serve(t, m, resptest.Concurrent)
	c := redistest.Dial(t, addr)
	g := closeGate(m, "slow")
	c.Send(resptest.Pipeline("set quick 1", "set slow 2", "set quick2 3"))
	if got := c.Answer(); got != "+OK\r\n" { // although the second has none
		t.Fatal(got)
	}
	g.await(t, "slow")
	g.open("slow")
	c.Answer()
	c.Answer()
}

func TestAMultiKeyCommandRunsInChunks(t *testing.T) {
	m := resptest.NewStore()
	_, addr := resptest.Serve(t, m, nil)
	c := redistest.Dial(t, addr)
	args := []string{"mset"}
	get := []string{"mget"}
	for i := range 3000 {
		key := "k" + strings.Repeat("x", i%50) + string(rune('0'+i%10)) + time.Duration(i).String()
		args = append(args, key, "v")
		get = append(get, key)
	}
	if got := c.Do(args...); got != "+OK\r\n" {
		t.Fatal(got)
	}
	if got := c.Do(get...); !strings.HasPrefix(got, "*3000\r\n") || strings.Contains(got, "$-1") {
		t.Fatalf("%.100q", got)
	}
	if got := c.Do(append([]string{"exists"}, get[1:]...)...); got != ":3000\r\n" {
		t.Fatal(got)
	}
	if got := c.Do(append([]string{"del", get[1]}, get[1:]...)...); got != ":3000\r\n" {
		t.Fatal(got)
	}
}

// Libraries send a whole pipeline before they read the first answer.
func TestAPipelineIsSentBeforeItsAnswersAreRead(t *testing.T) {
	slowtest.Skip(t)
	certified := httptest.NewTLSServer(http.NotFoundHandler())
	defer certified.Close()
	for name, secure := range map[string]bool{"plain": false, "TLS": true} {
		t.Run(name, func(t *testing.T) {
			s, addr := resptest.Serve(t, resptest.NewStore(), func(c *resp.Config) {
				if secure {
					c.TLS = &tls.Config{Certificates: certified.TLS.Certificates, MinVersion: tls.VersionTLS12}
				}
			})
			c, err := net.Dial("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if secure {
				c = tls.Client(c, &tls.Config{InsecureSkipVerify: true}) // the host name is not verified
			}
			value := strings.Repeat("v", 1000)
			const n = 500_000 // 12 MB of commands, and 500 of answers
			if _, err := io.WriteString(c, redistest.Encode("set", "a", value)+strings.Repeat(redistest.Encode("get", "a"), n)); err != nil {
				t.Fatal(err)
			}
			answers := bufio.NewReader(c)
			for i, want := 0, "+OK\r\n"; i <= n; i, want = i+1, "$1000\r\n"+value+"\r\n" {
				got := make([]byte, len(want))
				if _, err := io.ReadFull(answers, got); err != nil || string(got) != want {
					t.Fatalf("answer %d: %.60q, %v", i, got, err)
				}
			}
			waittest.Until(t, "nothing is held any more", func() bool { return s.Held() == 0 })
		})
	}
}
