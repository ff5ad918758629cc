package verdict_test

import (
	"testing"

	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

func TestACommandMustNotTakeEffectAfterALaterOne(t *testing.T) {
	p := verdict.Pipeline{Keys: []string{"a", "b", "c"}, Acknowledged: []bool{true, false, true}}
	p.Absent(1, 2)
	for _, c := range []struct {
		nth            int
		exists, broken bool
	}{{0, true, false}, {0, false, true}, {1, false, false}, {1, true, true}, {2, true, false}} {
		if err := p.Check(c.nth, c.exists); (err != nil) != c.broken {
			t.Errorf("key %d, exists %v: %v", c.nth, c.exists, err)
		}
	}
}
