package resp_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// Other keys are written and deleted during the scan.
func TestAScanReturnsEveryStableKey(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	c := resptest.GoRedis(t, addr, 3)
	ctx := context.Background()
	r := rand.New(rand.NewPCG(7, 7))
	for i := range 500 {
		c.Set(ctx, fmt.Sprintf("stays:%d", i*7919%1000), "v", 0)
		c.Set(ctx, fmt.Sprintf("goes:%d", i), "v", 0)
	}
	for _, count := range []int64{1, 7, 100, 5000} {
		found := map[string]int{}
		var cursor uint64
		for {
			keys, next, err := c.Scan(ctx, cursor, "*", count).Result()
			if err != nil {
				t.Fatal(err)
			}
			for _, key := range keys {
				found[key]++
			}
			c.Del(ctx, fmt.Sprintf("goes:%d", r.IntN(500)))
			c.Set(ctx, fmt.Sprintf("goes:%d", r.IntN(500)), "v", 0)
			c.Set(ctx, fmt.Sprintf("comes:%d", r.IntN(1000)), "v", 0)
			if cursor = next; cursor == 0 {
				break
			}
		}
		for i := range 500 {
			if key := fmt.Sprintf("stays:%d", i*7919%1000); found[key] != 1 {
				t.Fatalf("count %d: %s was returned %d times", count, key, found[key])
			}
		}
	}
}

func TestAPrefixScanReadsOnlyItsRange(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	c := redistest.Dial(t, addr)
	for i := range 100 {
		c.Do("set", fmt.Sprintf("other:%d", i), "v")
	}
	c.Do("set", "user:1", "v")
	c.Do("set", "user:2", "v")
	if got := c.Do("scan", "0", "match", "user:*"); got != "*2\r\n$1\r\n0\r\n*2\r\n$6\r\nuser:1\r\n$6\r\nuser:2\r\n" {
		t.Fatalf("%q", got)
	}
}

func TestAnUnknownCursorIsAnError(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), func(c *resp.Config) { c.MaxCursors = 2 })
	c := resptest.GoRedis(t, addr, 2)
	ctx := context.Background()
	for i := range 10 {
		c.Set(ctx, fmt.Sprint(i), "v", 0)
	}
	scan := func(cursor uint64) (string, uint64, error) {
		keys, next, err := c.Scan(ctx, cursor, "", 2).Result()
		return strings.Join(keys, ""), next, err
	}
	_, first, _ := scan(0)
	again, second, err := scan(first)
	if err != nil || again != "23" {
		t.Fatal(again, err)
	}
	if same, _, err := scan(first); err != nil || same != again { // a client may ask again
		t.Fatal(same, err)
	}
	// Two newer ones have been given, so the one not used for longest is gone.
	if _, _, err := scan(second); err == nil || !strings.HasPrefix(err.Error(), "ERR unknown cursor") {
		t.Fatalf("a forgotten cursor: %v", err)
	}
	if _, _, err := scan(12345); err == nil || !strings.HasPrefix(err.Error(), "ERR unknown cursor 12345") {
		t.Fatalf("an unknown cursor: %v", err)
	}
}

// Every step of a scan leaves a used cursor in the cache.
func TestAFastScanDoesNotEvictOtherCursors(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), func(c *resp.Config) { c.MaxCursors = 5 })
	c := resptest.GoRedis(t, addr, 2)
	ctx := context.Background()
	for i := range 100 {
		c.Set(ctx, fmt.Sprintf("%02d", i), "v", 0)
	}
	_, slow, err := c.Scan(ctx, 0, "", 2).Result()
	if err != nil {
		t.Fatal(err)
	}
	quick := c.Scan(ctx, 0, "", 1).Iterator()
	n := 0
	for range quick.Vals(ctx) {
		n++
	}
	if quick.Err() != nil || n != 100 {
		t.Fatalf("%d keys, %v", n, quick.Err())
	}
	if keys, _, err := c.Scan(ctx, slow, "", 2).Result(); err != nil || strings.Join(keys, " ") != "02 03" {
		t.Error(keys, err)
	}
}

// scanOne returns the next cursor and the key, or an error reply twice.
func scanOne(c *redistest.Conn, cursor string) (next, key string) {
	reply := c.Do("scan", cursor, "count", "1")
	if reply[0] == '-' {
		return reply, reply
	}
	words := strings.Fields(reply)
	return words[2], words[len(words)-1]
}

func TestACursorWorksOnEveryRouterAndOnlyInItsNamespace(t *testing.T) {
	store, peers, g := resptest.NewStore(), resptest.NewMesh(t, 3), resptest.GuardWithNamespaces()
	var shops, wikis []*redistest.Conn
	for _, peer := range peers {
		_, addr := resptest.Serve(t, store, func(c *resp.Config) { c.Mesh, c.Guard, c.MaxCursors = peer.Mesh, g, 8 })
		shops, wikis = append(shops, dialNamespace(t, addr, "shop")), append(wikis, dialNamespace(t, addr, "wiki"))
	}
	const keys = 100
	for i := range keys {
		shops[0].Do("set", fmt.Sprintf("%02d", i), "v")
	}
	slow, _ := scanOne(shops[0], "0")
	cursor := "0"
	for i := range keys {
		var key string
		cursor, key = scanOne(shops[i%3], cursor)
		if n, err := strconv.ParseUint(cursor, 10, 64); key != fmt.Sprintf("%02d", i) || err != nil || n >= 1<<52 {
			t.Fatalf("step %d returned key %q and cursor %q", i, key, cursor)
		}
	}
	if _, key := scanOne(shops[1], slow); key != "01" {
		t.Errorf("after the fast scan, the slow one gets %q", key)
	}
	if got := shops[2].Do("eval", "return redis.call('scan',ARGV[1],'count',1)[2]", "0", slow); got != "*1\r\n$2\r\n01\r\n" {
		t.Errorf("a script gets %q", got)
	}
	for _, c := range wikis {
		if got, _ := scanOne(c, slow); !strings.Contains(got, "this namespace never had it") {
			t.Errorf("another namespace gets %q", got)
		}
	}
}

func dialNamespace(t *testing.T, addr, user string) *redistest.Conn {
	c := redistest.Dial(t, addr)
	resptest.Exchange(t, c, "auth "+user+" pw", "+OK")
	return c
}

func TestRandomKeyCanReturnAnyKey(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	c := redistest.Dial(t, addr)
	if got := c.Do("randomkey"); got != "$-1\r\n" {
		t.Fatal(got)
	}
	missing := map[string]bool{}
	for i := range 150 { // a dense part and a sparse one
		key := fmt.Sprintf("dense/key/%04d", i)
		if i%4 == 0 {
			key = fmt.Sprintf("%c%d", 'a'+i%26, i)
		}
		c.Do("set", key, "v")
		missing[fmt.Sprintf("$%d\r\n%s\r\n", len(key), key)] = true
	}
	for range 20_000 {
		delete(missing, c.Do("randomkey"))
		if len(missing) == 0 {
			return
		}
	}
	t.Fatalf("never drawn: %v", missing)
}

func TestFlushMustBeEnabled(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), func(c *resp.Config) { c.AllowFlush = false })
	c := redistest.Dial(t, addr)
	c.Do("set", "a", "1")
	if got := c.Do("flushall"); !strings.HasPrefix(got, "-ERR flushing is disabled") {
		t.Fatal(got)
	}
	if got := c.Do("get", "a"); got != "$1\r\n1\r\n" {
		t.Fatal(got)
	}
}
