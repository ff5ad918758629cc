package resp_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func TestHelloChoosesTheProtocol(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	c := redistest.Dial(t, addr)
	if got := c.Do("get", "a"); got != "$-1\r\n" {
		t.Fatal(got)
	}
	// The answers before HELLO are of the old version, also in one pipeline.
	c.Send(resptest.Pipeline("get a", "hello 3 auth default x setname me", "get a", "client getname"))
	if got := c.Answer(); got != "$-1\r\n" {
		t.Fatal(got)
	}
	if got := c.Answer(); !strings.HasPrefix(got, "%7\r\n$6\r\nserver\r\n$5\r\nredis\r\n") || !strings.Contains(got, "$5\r\nproto\r\n:3\r\n") {
		t.Fatalf("%q", got)
	}
	if got := c.Answer(); got != "_\r\n" {
		t.Fatal(got)
	}
	if got := c.Answer(); got != "$2\r\nme\r\n" {
		t.Fatal(got)
	}
	if got := c.Do("config", "get", "save", "max*"); !strings.HasPrefix(got, "%4\r\n") {
		t.Fatalf("%q", got)
	}
	if got := c.Do("info", "server"); !strings.HasPrefix(got, "=") || !strings.Contains(got, "\r\ntxt:# Server\r\nredis_version:") {
		t.Fatalf("%q", got)
	}
	if got := c.Do("reset"); got != "+RESET\r\n" {
		t.Fatal(got)
	}
	if got := c.Do("get", "a"); got != "$-1\r\n" {
		t.Fatal(got)
	}
}

func TestQuitWaitsForEarlierCommands(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	c := redistest.Dial(t, addr)
	c.Send(resptest.Pipeline("set a 1", "quit", "set a 2"))
	if got := c.Answer() + c.Answer(); got != "+OK\r\n+OK\r\n" {
		t.Fatalf("%q", got)
	}
	if got, err := c.Read(); err == nil {
		t.Fatalf("an answer behind QUIT: %q", got)
	}
	if got := redistest.Dial(t, addr).Do("get", "a"); got != "$1\r\n1\r\n" {
		t.Fatal(got)
	}
}

func TestClientsAreListed(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	a, b := redistest.Dial(t, addr), redistest.Dial(t, addr)
	a.Do("client", "setname", "first")
	a.Do("client", "setinfo", "lib-name", "by-hand")
	b.Do("client", "setname", "second")
	list := b.Do("client", "list")
	for _, want := range []string{"name=first ", "name=second ", "lib-name=by-hand ", "cmd=client|list ", "resp=2\n"} {
		if !strings.Contains(list, want) {
			t.Errorf("%q lacks %q", list, want)
		}
	}
	if got := b.Do("client", "list", "id", "999"); got != "$0\r\n\r\n" {
		t.Errorf("%q", got)
	}
	if got := b.Do("client", "info"); strings.Count(got, "\n") != 3 || !strings.Contains(got, "name=second ") {
		t.Errorf("%q", got)
	}
}

// TestCommandOutputMatchesRedis compares the part of COMMAND INFO that
// clients use to route and to check.
func TestCommandOutputMatchesRedis(t *testing.T) {
	theirs := redis.NewClient(&redis.Options{Addr: redistest.Redis70(t), Protocol: 2})
	defer theirs.Close()
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	ours := resptest.GoRedis(t, addr, 2)
	ctx := context.Background()
	all, err := ours.Do(ctx, "command").Slice()
	if err != nil || len(all) < 50 {
		t.Fatalf("%d commands, %v", len(all), err)
	}
	var compare func(here []any)
	compare = func(here []any) {
		name := here[0].(string)
		answer, err := theirs.Do(ctx, "command", "info", name).Slice()
		if err != nil || answer[0] == nil {
			afterRedis70 := append([]string{"client|setinfo", "client|no-touch", "delex", "delifeq", "msetex", "waitaof"}, resptest.FieldExpiryCommands...)
			if !slices.Contains(afterRedis70, name) {
				t.Errorf("redis knows no %s: %v", name, err)
			}
			return
		}
		there := answer[0].([]any)
		if slices.Contains(resptest.NotInScriptsOfRedis70, name) {
			there[2] = slices.DeleteFunc(there[2].([]any), func(flag any) bool { return flag == "noscript" })
		}
		if name == "zrank" || name == "zrevrank" { // Redis 7.2 has added WITHSCORE
			there[1] = -3
		}
		for i, what := range []string{"name", "arity", "flags", "first key", "last key", "step", "categories", "tips"} {
			if fmt.Sprint(here[i]) != fmt.Sprint(there[i]) {
				t.Errorf("%s, %s: %v, redis says %v", name, what, here[i], there[i])
			}
		}
		for _, sub := range here[9].([]any) {
			compare(sub.([]any))
		}
	}
	for _, here := range all {
		compare(here.([]any))
	}
}

func TestGoRedisConnectsAndWorks(t *testing.T) {
	for _, proto := range []int{2, 3} {
		t.Run(fmt.Sprintf("RESP%d", proto), func(t *testing.T) {
			_, addr := resptest.Serve(t, resptest.NewStore(), nil)
			c := redis.NewClient(&redis.Options{Addr: addr, Protocol: proto, ClientName: "test", Username: "default", Password: "none", ReadTimeout: time.Minute})
			defer c.Close()
			ctx := context.Background()
			began := time.Now()
			if err := c.Set(ctx, "a", "1", time.Minute).Err(); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Get(ctx, "b").Result(); !errors.Is(err, redis.Nil) {
				t.Fatal(err)
			}
			if ttl := c.TTL(ctx, "a").Val(); ttl < 58*time.Second-time.Since(began) {
				t.Fatal(ttl)
			}
			if ok := c.SetNX(ctx, "a", "2", 0).Val(); ok {
				t.Fatal("set although it exists")
			}
			pipe := c.Pipeline()
			for range 100 {
				pipe.Incr(ctx, "n")
			}
			if _, err := pipe.Exec(ctx); err != nil || c.Get(ctx, "n").Val() != "100" {
				t.Fatal(err, c.Get(ctx, "n").Val())
			}
			if info, err := c.ClientInfo(ctx).Result(); err != nil || info.Name != "test" || info.LibName == "" {
				t.Fatalf("%+v, %v", info, err)
			}
			if commands, err := c.Command(ctx).Result(); err != nil || commands["get"].FirstKeyPos != 1 {
				t.Fatal(commands["get"], err)
			}
			if names, err := c.CommandList(ctx, &redis.FilterBy{ACLCat: "string"}).Result(); err != nil || len(names) < 20 {
				t.Fatal(names, err)
			}
			if v, err := c.MGet(ctx, "a", "none").Result(); err != nil || v[0] != "1" || v[1] != nil {
				t.Fatal(v, err)
			}
			if got, err := c.ConfigGet(ctx, "databases").Result(); err != nil || got["databases"] != "16" {
				t.Fatal(got, err)
			}
		})
	}
}

// A web page can send HTTP requests with any body to any port.
func TestCrossSiteHTTPRequestCannotWrite(t *testing.T) {
	const body = "SET a evil\r\n"
	for _, request := range []string{
		"POST / HTTP/1.1\r\nHost: localhost:7401\r\nContent-Type: text/plain\r\n\r\n" + body,
		"GET / HTTP/1.1\r\nHost: localhost:7401\r\n\r\n" + body,
		"PUT / HTTP/1.1\r\nhost: localhost:7401\r\n\r\n" + body,
	} {
		if got := replies(t, request); strings.Contains(got, "+OK") {
			t.Errorf("%q is answered %q", request, got)
		}
		m := resptest.NewStore()
		_, addr := resptest.Serve(t, m, nil)
		page := redistest.Dial(t, addr)
		page.Send(request)
		for err := error(nil); err == nil; { // until the connection is closed
			_, err = page.Read()
		}
		if got := redistest.Dial(t, addr).Do("get", "a"); got != "$-1\r\n" {
			t.Errorf("%q has written: %q", request, got)
		}
	}
}
