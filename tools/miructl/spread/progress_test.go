package spread

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestTheTimeLeftFollowsKeysAndBytes(t *testing.T) {
	for name, c := range map[string]struct {
		done, total size
		leftMs      uint64
	}{
		"a quarter":            {size{25, 250}, size{100, 1000}, 30_000},
		"one large collection": {size{0, 500}, size{1, 1000}, 30_000},
		"only keys":            {size{50, 0}, size{100, 0}, 10_000},
		"nothing yet":          {size{}, size{100, 1000}, 0},
		"no total":             {size{25, 250}, size{}, 0},
		"beyond the estimate":  {size{200, 2000}, size{100, 1000}, 0},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			var m meter
			m.restart(c.total)
			time.Sleep(10 * time.Second) // in virtual time
			m.set(c.done)
			if _, p := m.read(); p.LeftMs != c.leftMs || (p.TotalKeys != 0 && p.TotalKeys < p.Keys) {
				t.Errorf("%s: %v", name, p)
			}
		})
	}
}
