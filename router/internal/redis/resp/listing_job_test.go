package resp_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func TestAScanReadsPastTheKeysThatItsScriptHasDeleted(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	c.Do(strings.Fields("MSET a 1 b 1 c 1 d 1 e 1 f 1")...)
	got := c.Do("EVAL", "redis.call('DEL', 'a', 'b', 'c') return table.concat(redis.call('SCAN', 0, 'COUNT', 2)[2])", "0")
	if got != "$2\r\nde\r\n" {
		t.Errorf("got %q", got)
	}
}
