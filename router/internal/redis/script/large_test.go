package script

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/budget"
)

func TestRunsAreChargedAndOneRunsEvenWithoutMemory(t *testing.T) {
	for _, c := range []struct{ ceiling, holds, charged int64 }{
		{1 << 30, 100, 0},
		{1 << 30, 2 * freeRunBytes, smallRunBytes},
		{1 << 30, 2 * smallRunBytes, smallRunBytes + DefaultMaxBytes},
		{1, 100, 0},
		{1, 2 * freeRunBytes, DefaultMaxBytes},
	} {
		account := budget.NewCeiling(c.ceiling).Open("", 0, 1)
		engine := NewEngine(Config{Account: account})
		script, err := Compile(fmt.Appendf(nil, "local held = string.rep('v', %d) redis.call('ping') return #held", c.holds))
		if err != nil {
			t.Fatal(err)
		}
		charged := int64(-1)
		ping := func([][]byte, int) ([]byte, error) {
			charged = account.UsedBytes()
			if charged > c.ceiling && engine.largeRuns.take("") == nil {
				t.Error("a second large run began without memory")
			}
			return []byte("+PONG\r\n"), nil
		}
		if _, err := engine.Run(t.Context(), script, Request{Proto: 2, Call: ping}, nil); err != nil || charged != c.charged || account.UsedBytes() != 0 {
			t.Errorf("%+v: charged %d, and %d afterwards: %v", c, charged, account.UsedBytes(), err)
		}
	}
}
