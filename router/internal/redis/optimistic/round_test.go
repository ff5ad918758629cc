package optimistic

import (
	"context"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// The shard answers the prefetch of the round, and then nothing.
func TestJobsOfARoundDoNotEachWaitForAFailedShard(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const jobs, timeout = 100, time.Second
		requests, failures, began := 0, 0, time.Now()
		r := New(Config{Budget: &budget.Budget{}, RetryTime: time.Hour, Start: func(_ *kvpb.Request, _ transact.Options, respond func(*kvpb.Response)) {
			if requests++; requests == 1 {
				respond(&kvpb.Response{Answer: &kvpb.Response_Get{Get: &kvpb.GetResponse{}}})
				return
			}
			time.AfterFunc(timeout, func() {
				respond(&kvpb.Response{Answer: &kvpb.Response_Error{Error: kvpb.Detail(kvpb.Reason_REASON_DEADLINE_PASSED, "late")}})
			})
		}})
		keys := [][]byte{[]byte("{t}")}
		var id queueID
		for range jobs {
			j := &Job{
				Context: t.Context(), Keys: keys,
				Run: func(_ context.Context, tx *Tx) error {
					_, err := tx.Do(getRequest([]byte("{t}undeclared")))
					return err
				},
				Done: func(err error) {
					if err != nil {
						failures++
					}
				},
			}
			j.setDeadline(began, time.Hour)
			j.declare()
			r.admit(j)
			r.assigned.add(j)
			r.queues[id] = append(r.queues[id], j)
		}
		r.serve(id)
		if took := time.Since(began); failures != jobs || took > 2*timeout {
			t.Errorf("%d jobs failed in %v", failures, took)
		}
	})
}
