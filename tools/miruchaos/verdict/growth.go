package verdict

import (
	"fmt"
	"slices"
)

// growthWindows is the number of equal periods into which the leak check divides its samples of a resource's use.
const growthWindows = 4

// Growth detects a leak in the samples of one resource under a constant load.
//
// It compares the minimum of each quarter of the samples, which ignores the sawtooth of compactions and garbage
// collections. It reports a leak only if each quarter's minimum exceeds that of the previous quarter. A single jump
// therefore passes, and so does a cache that is full by the middle of the run.
type Growth struct {
	// Noise is the largest rise that does not count as growth. Check divides the samples into four periods, and
	// compares each period's minimum with the previous one.
	Noise float64
	// Budget is how much of the resource may be used freely. Growth up to this amount never counts as a leak.
	Budget float64
}

// Check returns an error if the samples grow steadily, or are too few to tell.
func (g Growth) Check(samples []float64) error {
	if len(samples) < growthWindows {
		return fmt.Errorf("%d samples are too few to rule out growth", len(samples))
	}
	var minima [growthWindows]float64
	for i := range minima {
		minima[i] = slices.Min(samples[i*len(samples)/growthWindows : (i+1)*len(samples)/growthWindows])
		if i > 0 && minima[i]-minima[i-1] <= g.Noise {
			return nil
		}
	}
	if minima[growthWindows-1] <= g.Budget {
		return nil
	}
	return fmt.Errorf("steady growth: the minima of the four quarters are %.0f", minima)
}
