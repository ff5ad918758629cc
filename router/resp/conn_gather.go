package resp

import (
	"time"

	"github.com/miruvor/miruvor/router/resp/wire"
)

const (
	// minGatheredJobs in one batch show a client that multiplexes many callers.
	minGatheredJobs = 8
	// The pause is this share of the time that the batch took, and at most maxGatherPause.
	gatherShare    = 8
	maxGatherPause = 10 * time.Millisecond
)

// gather pauses after a batch of many jobs over any keys, once its replies are sent.
//
// Such jobs share a commit, which costs nearly the same for few as for many. A job queue's client sends
// a new script for each reply. Without the pause its first few would form a batch, the rest would wait
// for that one, and its callers would stay divided among several small commits.
type gather struct {
	pause time.Duration
}

// execute runs a batch, and notes the pause that it earns.
func (g *gather) execute(b *batch, w *wire.Writer) {
	wide := 0
	for _, s := range b.slots[:b.used] {
		if s.job != nil && s.job.wide {
			wide++
		}
	}
	if wide == 0 {
		b.execute(w) // without reading the clock
		return
	}
	began := time.Now()
	b.execute(w)
	g.pause = pauseAfter(wide, time.Since(began))
}

func pauseAfter(wideJobs int, took time.Duration) time.Duration {
	if wideJobs < minGatheredJobs {
		return 0
	}
	return min(took/gatherShare, maxGatherPause)
}

func (g *gather) wait() {
	if g.pause > 0 {
		time.Sleep(g.pause) // the client does not say whether it will send more
		g.pause = 0
	}
}
