package router_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

// surroundings put a command into a transaction that also writes @mark. Each leads to another strategy.
var surroundings = []struct{ name, before, after string }{
	{"first", "multi", "set @mark 1; set @b 1; exec"},
	{"last, with a watch", "watch @w; multi; set @mark 1", "exec"},
	{"beside a collection", "multi; sadd @mark 1", "exec"},
	{"beside many edits", "multi" + strings.Repeat("; setbit @mark 1 1", 9), "exec"},
	{"in a pipeline", "set @b 1; multi; set @mark 1", "exec; get @b"},
	{"between scripts", "eval return(1) 1 @mark; multi; set @mark 1", "exec; eval return(1) 1 @mark"},
}

// X31. The cases of the layouts have every command, so a new command is tested here too.
func TestATransactionIsDiscardedIfABitmapRefusesAnyOfItsCommands(t *testing.T) {
	const reset = "del @mark; setbit @long 600000000 1" // too long to be read whole
	namesLimit := regexp.MustCompile(`(?m)^-.*(bytes|MiB)`)
	addr, commands := serveLayouts(t, 4).Router.RedisAddr(), commandsOnABitmap(t)
	var refused []string
	for i, l := range layouts {
		c := redistest.Dial(t, addr)
		c.Do("auth", l.user(), "pw")
		exec := func(commands string) (reply string) {
			all := strings.Split(strings.ReplaceAll(commands, "@", l.prefix), "; ")
			var pipeline strings.Builder
			for _, command := range all {
				pipeline.WriteString(redistest.Encode(strings.Fields(command)...))
			}
			c.Send(pipeline.String())
			for _, command := range all {
				if got := c.Answer(); command == "exec" {
					reply = got
				}
			}
			return reply
		}
		if i == 0 {
			refused = slices.DeleteFunc(commands, func(command string) bool {
				return !namesLimit.MatchString(exec("del @long; " + reset + "; multi; " + command + "; exec"))
			})
			exec("del @long")
		}
		for _, command := range refused {
			for _, s := range surroundings {
				exec(reset)
				got := exec(s.before + "; " + command + "; " + s.after)
				if c.Do("exists", l.prefix+"mark") != ":0\r\n" || c.Do("bitcount", l.prefix+"long") != ":1\r\n" {
					t.Fatalf("safety violation: %s, %s, %s: a part took effect: %.200q", l.user(), command, s.name, got)
				}
				if !strings.HasPrefix(got, "-EXECABORT") || !namesLimit.MatchString(got) {
					t.Errorf("%s, %s, %s: %.200q", l.user(), command, s.name, got)
				}
			}
		}
	}
	if !slices.Contains(refused, "get @long") || !slices.Contains(refused, "getdel @long") {
		t.Errorf("a bitmap refuses only %q", refused)
	}
}

// commandsOnABitmap returns the commands of the layouts' short cases, with @long in place of each key.
func commandsOnABitmap(t *testing.T) []string {
	all := []string{"getrange @long 0 -1", "set @long v get", "getex @long", "getex @long persist", "bitop not @b @long"}
	key := regexp.MustCompile(`@\w+`)
	for _, c := range readLayoutCases(t) {
		if c.slow || len(c.steps) > 100 || c.name == "transactions" {
			continue
		}
		for _, s := range c.steps {
			if command := strings.Join(s.args, " "); key.MatchString(command) && len(command) < 200 && len(strings.Fields(command)) == len(s.args) {
				all = append(all, key.ReplaceAllString(command, "@long"))
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func TestATransactionTakesAndResetsABitmapThatAJobCanRead(t *testing.T) {
	addr := serveLayouts(t, 4).Router.RedisAddr()
	want := "*3\r\n$5000001\r\n" + strings.Repeat("\x00", 5_000_000) + "\x80\r\n:1\r\n+OK\r\n"
	for _, l := range layouts {
		c, key := redistest.Dial(t, addr), l.prefix+"seen"
		c.Do("auth", l.user(), "pw")
		for _, args := range [][]string{{"setbit", key, "40000000", "1"}, {"multi"}, {"get", key}, {"del", key}, {"set", l.prefix + "mark", "1"}} {
			c.Do(args...)
		}
		if got := c.Do("exec"); got != want || c.Do("exists", key) != ":0\r\n" {
			t.Errorf("%s: %.200q", l.user(), got)
		}
	}
}
