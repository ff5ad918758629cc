package resp_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func TestWatchIgnoresTheWritesThatRedisIgnores(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	theirs, ours := redistest.Dial(t, redistest.Redis(t)), redistest.Dial(t, addr)
	for _, command := range []string{
		"getex a", "getex a persist", "getex a exat 9000000000", "persist a", "expire a 99 nx", "expire a 99 xx", "expire a 99 gt",
		"set a 1", "set a 1 nx", "set a 1 xx keepttl", "msetnx a 1", "del a", "getdel a", "incrby a 0", "incrbyfloat a 0",
		"append a ", "setrange a 0 ", "setrange a 0 1", "setbit a 7 1", "setbit a 7 0", "setbit a 8 0", "rename a a", "copy a {a}b",
	} {
		forms := []string{"eval redis.pcall(unpack(ARGV)) 0 " + command, command}
		for _, form := range forms {
			for _, state := range []string{"del a", "set a 1", "set a 1 exat 9000000000"} {
				exec := func(c *redistest.Conn) string {
					for _, step := range []string{state, "watch a", form, "multi"} {
						c.Do(strings.Split(step, " ")...)
					}
					return c.Do("exec")
				}
				if got, want := exec(ours), exec(theirs); got != want {
					t.Errorf("%s; watch a; %s: EXEC gives %q, in Redis %q", state, form, got, want)
				}
			}
		}
	}
}
