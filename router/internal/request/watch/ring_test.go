package watch

import "testing"

func TestAPageContinuesOnlyGenerationsThatItsStoreAccepts(t *testing.T) {
	p := page{after: position{2, 10}, reached: position{3, 20}}
	for generation, want := range map[uint32]bool{1: false, 2: true, 3: true, 4: false} {
		if got := p.continues(position{generation, 15}); got != want {
			t.Errorf("generation %d: %v", generation, got)
		}
	}
}
