package spelling_test

import (
	"testing"

	"github.com/miruvor/miruvor/internal/text/spelling"
)

func TestEachKindOfMistakeCountsOnce(t *testing.T) {
	for typed, want := range map[string]int{"drain": 0, "dran": 1, "draain": 1, "droin": 1, "drian": 1, "rdain": 1, "rdian": 2, "": 5, "undrain": 2} {
		if got, back := spelling.Distance(typed, "drain"), spelling.Distance("drain", typed); got != want || back != want {
			t.Errorf("%q: distances %d and %d, want %d", typed, got, back, want)
		}
	}
}
