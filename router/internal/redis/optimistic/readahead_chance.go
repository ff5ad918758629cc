package optimistic

import (
	"math/rand/v2"
	"time"
)

// chance gives all runs of a job within one attempt the same random numbers and times (X45). Otherwise a job that
// derives its keys from them would use other keys in each run, and all that was read ahead would be wasted.
type chance struct {
	// seed is zero until a run needs it.
	seed uint64
	// seeds counts the current run's calls of Tx.Seed.
	seeds uint64
	// timesMicros holds the results of Tx.NowMicros, of which the current run has had the first timesUsed.
	timesMicros []int64
	timesUsed   int
}

func (r *chance) rewind() { r.seeds, r.timesUsed = 0, 0 }

func (r *chance) bytes() int { return 8 * cap(r.timesMicros) }

// Seed returns a random number. The nth call returns the same number in each run of the attempt.
func (tx *Tx) Seed() uint64 {
	r := &tx.chance
	if r.seed == 0 {
		r.seed = rand.Uint64()
	}
	r.seeds++
	return rand.NewPCG(r.seed, r.seeds).Uint64()
}

// NowMicros returns the router's Unix time. The nth call returns the same time in each run of the attempt. Time still
// passes within a run, so a job that waits for a certain time ends.
func (tx *Tx) NowMicros() int64 {
	r := &tx.chance
	if r.timesUsed == maxKeptTimes {
		return time.Now().UnixMicro()
	}
	if r.timesUsed == len(r.timesMicros) {
		r.timesMicros = append(r.timesMicros, time.Now().UnixMicro())
	}
	r.timesUsed++
	return r.timesMicros[r.timesUsed-1]
}
