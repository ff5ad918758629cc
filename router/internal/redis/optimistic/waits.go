package optimistic

import (
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// countAttempt counts an attempt for each job. The time before a job's first one was spent behind the jobs of its queue.
func (r *round) countAttempt(now time.Time) {
	for _, j := range r.jobs {
		if j.Attempts == 0 {
			j.Waits.Add(kvpb.WaitFor(kvpb.Wait_CAUSE_CLAIM, now.Sub(j.submitted)))
		}
		j.Attempts++
	}
}

// noteWait adds a wait to the report of each job.
func (r *round) noteWait(cause kvpb.Wait_Cause, took time.Duration) {
	if w := kvpb.WaitFor(cause, took); w != nil {
		for _, j := range r.jobs {
			j.Waits.Add(w)
		}
	}
}
