package resp_test

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// listed is a command or subcommand as COMMAND describes it.
type listed struct {
	name  string
	args  []string // a call with the fewest arguments
	flags []any
}

func allCommands(t *testing.T) []listed {
	t.Helper()
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	rest, err := resptest.GoRedis(t, addr, 2).Do(t.Context(), "command").Slice()
	if err != nil || len(rest) == 0 {
		t.Fatal(rest, err)
	}
	var all []listed
	for len(rest) > 0 {
		info := rest[0].([]any)
		name, arity, subs := info[0].(string), int(info[1].(int64)), info[9].([]any)
		if rest = append(rest[1:], subs...); len(subs) > 0 {
			continue
		}
		args := strings.Split(name, "|")
		args = append(args, slices.Repeat([]string{"0"}, max(arity, -arity)-len(args))...)
		all = append(all, listed{name, args, info[2].([]any)})
	}
	return all
}

// starting is a router that has no routes until the test gives it some.
type starting struct {
	*resptest.Store
	routes atomic.Bool
}

func (s *starting) Ready() bool { return s.routes.Load() }

// TestCommandOutputMatchesRedis checks that the flags are those of Redis.
func TestWithoutRoutesOnlyCommandsWithTheLoadingFlagRun(t *testing.T) {
	for _, c := range allCommands(t) {
		got := converse(t, &starting{Store: resptest.NewStore()}, byteByByte(redistest.Encode(c.args...)))
		if strings.HasPrefix(got, "-LOADING ") == slices.Contains(c.flags, "loading") {
			t.Errorf("%s with the flags %v: %.80q", c.name, c.flags, got)
		}
	}
}

func TestLoadingEndsWithTheFirstRoutes(t *testing.T) {
	store := &starting{Store: resptest.NewStore()}
	_, addr := resptest.Serve(t, store, nil)
	c := redistest.Dial(t, addr)
	if ping, info := c.Do("ping"), c.Do("info"); !strings.HasPrefix(ping, "-LOADING ") || !strings.Contains(info, "\nloading:1\r\nloading_eta_seconds:1\r") {
		t.Errorf("without routes: %q, %q", ping, info)
	}
	store.routes.Store(true)
	if ping, info := c.Do("ping"), c.Do("info", "persistence"); ping != "+PONG\r\n" || !strings.Contains(info, "\nloading:0\r") {
		t.Errorf("with routes: %q, %q", ping, info)
	}
}

func TestCommandListIncludesSubcommands(t *testing.T) {
	got := converse(t, resptest.NewStore(), strings.NewReader(resptest.Commands("command list")))
	for _, c := range allCommands(t) {
		if !strings.Contains(got, "\n"+c.name+"\r") {
			t.Errorf("COMMAND LIST lacks %s", c.name)
		}
	}
}
