package e2e

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

// The loads that come first get the shared room, so both orders are tried. No cgroup is used, so that a
// failure shows the peak.
func TestMemoryLimitHoldsWhenAllBudgetsOfARouterFill(t *testing.T) {
	skipIfShort(t)
	sizes := []int{512}
	if os.Getenv("E2E_MEMORY_TIME") != "" {
		sizes = []int{256, 512, 1024, 2048}
	}
	for _, mib := range sizes {
		t.Run(fmt.Sprintf("%dMiB/data", mib), func(t *testing.T) { fillRouter(t, mib, false) })
		t.Run(fmt.Sprintf("%dMiB/connections", mib), func(t *testing.T) { fillRouter(t, mib, true) })
	}
}

func fillRouter(t *testing.T, mib int, reversed bool) {
	c := planCluster(t, 1, 4, "--memory=1GiB")
	c.router.spec.Args = append(c.router.spec.Args, fmt.Sprintf("--memory=%dMiB", mib))
	c.begin()
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	s := newSlowClients(ctx, c, mib)
	bystander := newEveryProtocol(t, c.router)
	eventually(t, time.Minute, "an idle router serves", func() error { return bystander.roundTrip(command.MaxValue) })

	loads := []func(){
		s.fillCaches, s.leaveResponses, s.queueTransactions, s.sendHalfMessages, s.leaveHTTPValues, s.subscribe,
		s.leaveScans, s.leaveSmallResponses, s.watch, s.connect,
	}
	if reversed {
		slices.Reverse(loads)
	}
	for _, load := range loads {
		load()
		s.awaitQuiet()
	}
	if err := bystander.roundTrip(100); err != nil {
		t.Errorf("a full router refuses small requests: %v", err)
	}
	s.waitForStore()

	peak := c.router.peakResidentBytes() / memory.MiB
	t.Logf("at most %d MiB of %d MiB were resident", peak, mib)
	if peak > mib {
		t.Fatal("the router exceeded its memory")
	}
	if c.router.metric(t, "miruvor_router_memory_denials_total", "") == 0 {
		t.Error("the loads did not reach the ceiling")
	}

	leave()
	eventually(t, time.Minute, "the budgets are empty again", func() error {
		used, free := c.router.metric(t, "miruvor_router_memory_used_bytes", ""), c.router.metric(t, "miruvor_router_memory_free_bytes", "")
		if used > 8*memory.MiB || free == 0 {
			return fmt.Errorf("%.0f bytes are used, and %.0f are free", used, free)
		}
		return nil
	})
	newcomer := newEveryProtocol(t, c.router)
	eventually(t, time.Minute, "the router serves the largest values again", func() error { return newcomer.roundTrip(command.MaxValue) })
	log, _ := os.ReadFile(c.router.spec.Log)
	if err := lacksText(string(log), "the memory is full"); err != nil {
		t.Error(err)
	}
}

func (p *process) peakResidentBytes() int {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.child.Pid()))
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	var kib int
	if _, err := fmt.Sscan(peak, &kib); err != nil {
		p.t.Fatalf("%s has no peak of memory: %v", p.spec.Name, err)
	}
	return kib << 10
}

// everyProtocol is a well-behaved client with one connection to each port.
type everyProtocol struct {
	t     *testing.T
	kv    kvpb.KVClient
	redis *redistest.Conn
	http  *http.Client
	url   string
}

func newEveryProtocol(t *testing.T, router *process) everyProtocol {
	return everyProtocol{
		t: t, kv: kvWithSmallWindow(t.Context(), t, router.addr), redis: redistest.Dial(t, router.redis),
		http: &http.Client{Transport: &http.Transport{}, Timeout: time.Minute}, url: "http://" + router.http + "/v1/kv/own",
	}
}

func (e everyProtocol) roundTrip(size int) error {
	value := strings.Repeat("v", size)
	if _, err := e.kv.Put(e.t.Context(), &kvpb.PutRequest{Key: []byte("own"), Value: []byte(value)}); err != nil {
		return err
	}
	if got := e.redis.Do("getset", "own", value); !strings.HasSuffix(got, value+"\r\n") {
		return fmt.Errorf("GETSET: %.200q", got)
	}
	response, err := e.http.Get(e.url)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if got, err := io.ReadAll(response.Body); string(got) != value {
		return fmt.Errorf("GET: %.200q, %v", got, err)
	}
	return nil
}

// kvWithSmallWindow leaves the responses that it does not read with the router.
func kvWithSmallWindow(ctx context.Context, t *testing.T, addr string) kvpb.KVClient {
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStaticStreamWindowSize(64<<10))
	if err != nil {
		t.Fatal(err)
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	return kvpb.NewKVClient(conn)
}

// slowClients hold a router's memory until ctx ends. Each load asks for all of one budget, and ignores refusals.
type slowClients struct {
	ctx context.Context
	c   *cluster
	mib int // the router's --memory
	// The connections are opened beforehand, because a full router refuses new ones.
	kv          []kvpb.KVClient
	redis, http []net.Conn
	h2          *http.Transport
	mebibyte    string
}

func newSlowClients(ctx context.Context, c *cluster, mib int) *slowClients {
	s := &slowClients{ctx: ctx, c: c, mib: mib, mebibyte: strings.Repeat("v", memory.MiB), h2: &http.Transport{Protocols: &http.Protocols{}}}
	s.h2.Protocols.SetUnencryptedHTTP2(true)
	s.postToGRPC(http.NoBody)
	for range 2 + mib/250 { // a connection carries about a thousand watches
		s.kv = append(s.kv, kvWithSmallWindow(ctx, c.t, c.router.addr))
		s.kv[len(s.kv)-1].Get(ctx, &kvpb.GetRequest{Key: []byte("small")})
	}
	for range 12 + mib/64 {
		s.redis = append(s.redis, s.dial(c.router.redis, redistest.Encode("ping")))
	}
	for range mib / 32 {
		s.http = append(s.http, s.dial(c.router.http, rawGet("absent")))
	}
	s.put("small", 2000)
	s.put("large", memory.MiB)
	s.put("largest", command.MaxValue)
	for i := range 256 {
		s.put(fmt.Sprint("scanned/", i), 128<<10)
	}
	return s
}

func rawGet(key string) string { return "GET /v1/kv/" + key + " HTTP/1.1\r\nHost: localhost\r\n\r\n" }

func (s *slowClients) put(key string, size int) {
	if _, err := s.kv[0].Put(s.ctx, &kvpb.PutRequest{Key: []byte(key), Value: make([]byte, size)}); err != nil {
		s.c.t.Fatal(err)
	}
}

func (s *slowClients) dial(addr, says string) net.Conn {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		s.c.t.Fatal(err)
	}
	context.AfterFunc(s.ctx, func() { conn.Close() })
	io.WriteString(conn, says)
	return conn
}

// send sends n commands in the background, on a connection of their own.
func (s *slowClients) send(readsReplies bool, n int, args func(i int) []string) {
	conn := s.redis[0]
	s.redis = s.redis[1:]
	if readsReplies {
		go io.Copy(io.Discard, conn)
	}
	go func() {
		for i := 0; i < n && s.ctx.Err() == nil; i++ {
			io.WriteString(conn, redistest.Encode(args(i)...))
		}
	}()
}

// awaitQuiet waits until the router hardly allocates any more.
func (s *slowClients) awaitQuiet() {
	var allocated float64
	var since time.Time
	eventually(s.c.t, 2*time.Minute, "the router has taken the load", func() error {
		if now := s.c.router.metric(s.c.t, "go_memstats_alloc_bytes_total", ""); now > allocated+16*memory.MiB {
			allocated, since = now, time.Now()
		}
		if time.Since(since) < 500*time.Millisecond {
			return fmt.Errorf("it has allocated %.0f bytes", allocated)
		}
		return nil
	})
}

func (s *slowClients) fillCaches() {
	source := func(i int) string { return fmt.Sprint("return ", i, " --", s.mebibyte[:memory.MiB/2]) }
	s.send(true, 64, func(i int) []string { return []string{"script", "load", source(i)} })
	s.send(true, 64, func(i int) []string { return []string{"eval", source(64 + i), "0"} })
	s.send(true, 7*s.mib, func(i int) []string {
		return [][]string{{"hello", "3"}, {"client", "tracking", "on"}, {"get", fmt.Sprint(i, s.mebibyte[:4000])}}[min(i, 2)]
	})
}

func (s *slowClients) leaveResponses()      { s.leaveGets("large", s.mib/128, 16) }
func (s *slowClients) leaveSmallResponses() { s.leaveGets("small", s.mib/32, 4096) }

func (s *slowClients) leaveGets(key string, streams, gets int) {
	var m kvpb.Requests
	for i := range gets {
		m.Requests = append(m.Requests, &kvpb.Request{Id: uint64(i + 1), Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte(key)}}})
	}
	for range streams {
		if stream, err := s.kv[0].Stream(s.ctx); err == nil {
			stream.Send(&m)
			stream.Header()
		}
	}
}

func (s *slowClients) queueTransactions() {
	for range s.mib / 64 {
		s.send(true, 1024, func(i int) []string { return [][]string{{"multi"}, {"set", "k", s.mebibyte[:8000]}}[min(i, 1)] })
	}
}

func (s *slowClients) sendHalfMessages() {
	header := binary.BigEndian.AppendUint32([]byte{0}, 2*memory.MiB)
	rest, never := io.Pipe()
	context.AfterFunc(s.ctx, func() { never.Close() })
	for range s.mib / 8 {
		go s.postToGRPC(io.MultiReader(bytes.NewReader(header), strings.NewReader(s.mebibyte), rest))
	}
}

func (s *slowClients) postToGRPC(body io.Reader) {
	request, _ := http.NewRequestWithContext(s.ctx, http.MethodPost, "http://"+s.c.router.addr+kvpb.KV_Put_FullMethodName, body)
	request.Header.Set("Content-Type", "application/grpc")
	if response, err := s.h2.RoundTrip(request); err == nil {
		response.Body.Close()
	}
}

func (s *slowClients) leaveHTTPValues() {
	for _, conn := range s.http {
		io.WriteString(conn, strings.Repeat(rawGet("largest"), 3)) // the socket's buffers can take the first
	}
}

func (s *slowClients) subscribe() {
	for n := range 2 {
		s.send(true, 4*s.mib, func(i int) []string { return []string{"subscribe", fmt.Sprint(n, i, s.mebibyte[:4000])} })
	}
	channels := max(1, s.mib/512)
	for n := range channels {
		s.send(false, 1, func(int) []string { return []string{"subscribe", fmt.Sprint(n)} })
	}
	s.awaitQuiet()
	s.send(true, 4*s.mib, func(i int) []string { return []string{"publish", fmt.Sprint(i % channels), s.mebibyte[:16<<10]} })
}

func (s *slowClients) leaveScans() {
	for range 64 {
		if scan, err := s.kv[0].Scan(s.ctx, &kvpb.ScanRequest{Prefix: []byte("scanned/")}); err == nil {
			for range 16 { // the pages grow meanwhile
				scan.Recv()
			}
		}
	}
}

func (s *slowClients) watch() {
	for i := range 4 * s.mib {
		s.kv[1+i/1000].Watch(s.ctx, &kvpb.WatchRequest{Key: []byte("watched")})
	}
}

func (s *slowClients) connect() {
	const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00"
	half := s.mebibyte[:30_000]
	for range min(4*s.mib, 5000) { // more would need a higher limit on open files
		s.dial(s.c.router.addr, preface)
		s.dial(s.c.router.redis, "*2\r\n$4\r\necho\r\n$32000\r\n"+half)
		s.dial(s.c.router.http, "PUT /v1/kv/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 32000\r\n\r\n"+half)
	}
}

// waitForStore freezes the store, so that writes and scripts stay in flight.
func (s *slowClients) waitForStore() {
	store := s.c.stores[0].child.Pid()
	syscall.Kill(store, syscall.SIGSTOP)
	defer syscall.Kill(store, syscall.SIGCONT)
	const script = "local held = string.rep('v', ARGV[1]) redis.call('get', 'small') return #held"
	for _, size := range []int{900 << 10, max(s.mib/40, 12) * memory.MiB} {
		s.send(true, 32, func(i int) []string { return []string{"eval", script, "0", fmt.Sprint(size + i)} })
	}
	put := &kvpb.PutRequest{Key: []byte("k"), Value: make([]byte, 30_000)}
	for range 4 {
		if stream, err := s.kv[0].Stream(s.ctx); err == nil {
			go func() {
				for i := range s.mib {
					stream.Send(&kvpb.Requests{Requests: []*kvpb.Request{{Id: uint64(i + 1), Call: &kvpb.Request_Put{Put: put}}}})
				}
			}()
		}
	}
	s.awaitQuiet()
}
