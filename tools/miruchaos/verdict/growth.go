package verdict

import (
	"fmt"
	"slices"
)

// growthWindows is the number of equal periods into which the leak check divides its samples of a resource's use.
const growthWindows = 4

// Growth detects a leak of one resource, such as memory. It works on samples taken under a constant load.
//
// It divides the run into quarters, and takes the minimum of each. The minimum hides the ups and downs of compactions
// and garbage collections. Growth reports a leak only if the minimum rises in every quarter. So it tolerates a single
// jump, or a cache that stops growing by the middle of the run.
type Growth struct {
	// Noise is how much the usage may rise from one quarter of the run to the next without counting as growth.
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
