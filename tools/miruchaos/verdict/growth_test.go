package verdict

import "testing"

func TestOnlySteadyGrowthBeyondTheBudgetIsALeak(t *testing.T) {
	for name, c := range map[string]struct {
		at   func(i int) int
		leak bool
	}{
		"leak":                    {func(i int) int { return 1000 + i }, true},
		"leak under a sawtooth":   {func(i int) int { return 1000 + i + i%30*50 }, true},
		"sawtooth":                {func(i int) int { return 1000 + i%30*50 }, false},
		"slow sawtooth":           {func(i int) int { return 1000 + i%350*5 }, false},
		"cache that fills":        {func(i int) int { return 1000 + min(i, 200)*5 }, false},
		"cache within its budget": {func(i int) int { return i }, false},
		"single step":             {func(i int) int { return 1000 + i/250*900 }, false},
		"drift within the noise":  {func(i int) int { return 1000 + i/20 }, false},
	} {
		var samples []float64
		for i := range 400 {
			samples = append(samples, float64(c.at(i)))
		}
		if err := (Growth{Noise: 10, Budget: 500}).Check(samples); (err != nil) != c.leak {
			t.Errorf("%s: the check returns %v", name, err)
		}
	}
}
