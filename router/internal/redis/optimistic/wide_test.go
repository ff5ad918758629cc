package optimistic

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

func jobKey(n int) string { return fmt.Sprint(shop, "job:", n) }

// withJobs returns a cluster that has so many jobs, and whose jobs are wide from so many keys on.
func withJobs(t *testing.T, jobs, wideAfterKeys int) *cluster {
	c := newCluster(t)
	c.config.WideAfterKeys = wideAfterKeys
	for n := range jobs {
		c.data.Put(jobKey(n), "data")
	}
	return c
}

// drains deletes the jobs with these numbers, each with five keys that it may have. It counts the keys that existed.
func drains(numbers []int, deleted *int) func(*Tx) error {
	return func(tx *Tx) error {
		*deleted = 0
		for _, n := range numbers {
			for _, suffix := range []string{"", ":logs", ":children", ":done", ":failed", ":lock"} {
				response, err := tx.Do(writeOn(jobKey(n)+suffix, write.Write{Op: command.Delete}))
				if err != nil {
					return err
				}
				if response.GetDelete().Existed {
					*deleted++
				}
			}
		}
		return nil
	}
}

func shuffled(n int) []int { return rand.New(rand.NewPCG(1, 1)).Perm(n) }

func TestAJobDrainsMoreKeysThanACommitCouldCompare(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const jobs = 5000
		c, deleted := withJobs(t, jobs, MaxKeys), 0
		requests := c.must(drains(shuffled(jobs), &deleted))
		if left := c.data.Scan(&kvpb.ScanRequest{}); deleted != jobs || len(left) > 0 || requests > 100 {
			t.Errorf("%d keys were deleted with %d requests, and %d are left", deleted, requests, len(left))
		}
		synctest.Wait()
		if c.Conflicts.Load() > 0 || c.config.Budget.Used() != 0 {
			t.Errorf("%d conflicts, %d bytes charged", c.Conflicts.Load(), c.config.Budget.Used())
		}
	})
}

// duringFirstRun changes the shard after a job's reads, and before its commit.
func duringFirstRun(run func(*Tx) error, runs *int, change func()) func(*Tx) error {
	return func(tx *Tx) error {
		err := run(tx)
		*runs++
		if *runs == 1 {
			change()
		}
		return err
	}
}

func TestAWideJobRunsAgainIfAnyOfItsKeysHasChanged(t *testing.T) {
	const jobs = 10
	numbers := []int{5, 4, 3, 9, 8, 7, 6, 1, 0, 2} // both pages are used downwards and upwards
	for n := range 2 * jobs {
		changed := jobKey(n/2) + []string{"", ":logs"}[n%2]
		waittest.InVirtualTime(t, func(t *testing.T) {
			c, deleted, runs := withJobs(t, jobs, 8), 0, 0
			c.must(duringFirstRun(drains(numbers, &deleted), &runs, func() { c.data.Put(changed, "new") }))
			if runs != 2 || c.data.Get(changed).Found {
				t.Errorf("%s: %d runs", changed, runs)
			}
		})
	}
}

func TestAWideJobThatWritesNothingIsComparedToo(t *testing.T) {
	for _, end := range []error{nil, errPlanned} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			c, runs := withJobs(t, 0, 1), 0
			read := func(tx *Tx) error {
				if err := sends(getRequest([]byte(jobKey(1))), getRequest([]byte(jobKey(2))))(tx); err != nil {
					return err
				}
				return end
			}
			err := <-c.start(jobKey(1), duringFirstRun(read, &runs, func() { c.data.Put(jobKey(2), "new") }))
			if (err == nil) != (end == nil) || runs != 2 {
				t.Errorf("%v after %d runs", err, runs)
			}
		})
	}
}

func TestWritesToOtherKeysDisturbNoJobThatReadsPages(t *testing.T) {
	for changed, wideAfterKeys := range map[string]int{jobKey(5) + ":between": MaxKeys, shop + "beside": 8} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			c, deleted, runs := withJobs(t, 100, wideAfterKeys), 0, 0
			c.must(duringFirstRun(drains(shuffled(100), &deleted), &runs, func() { c.data.Put(changed, "new") }))
			if runs != 1 || deleted != 100 {
				t.Errorf("%s: %d runs have deleted %d keys", changed, runs, deleted)
			}
		})
	}
}

// spread is the prefix of a spread namespace.
const spread = "__ns:big__:0:"

// deletes counts the keys that existed.
func deletes(prefix string, numbers []int, deleted *int) func(*Tx) error {
	return func(tx *Tx) error {
		*deleted = 0
		for _, n := range numbers {
			for _, suffix := range []string{"", ":logs"} {
				response, err := tx.Do(writeOn(fmt.Sprint(prefix, n, suffix), write.Write{Op: command.Delete}))
				if err != nil {
					return err
				}
				if response.GetDelete().Existed {
					*deleted++
				}
			}
		}
		return nil
	}
}

func TestAWideJobWithSeveralHashesRunsAgainOnlyIfItsRangesHaveChanged(t *testing.T) {
	const jobs = 10
	for _, prefix := range []string{spread + "job:", "job:", "~job:", "Job:"} { // The root has several ranges.
		for changed, wantRuns := range map[string]int{"0": 2, "0:logs": 2, "9": 2, "9:logs": 2, "5": 2, "7:logs": 2, "": 1, "x": 1} {
			waittest.InVirtualTime(t, func(t *testing.T) {
				c, deleted, runs := withJobs(t, 3, 4), 0, 0
				for n := range jobs {
					c.data.Put(fmt.Sprint(prefix, n), "data")
				}
				drain := deletes(prefix, []int{5, 4, 3, 9, 8, 7, 6, 1, 0, 2}, &deleted)
				err := <-c.start(prefix+"5", duringFirstRun(drain, &runs, func() { c.data.Put(prefix+changed, "new") }))
				if err != nil || runs != wantRuns || c.data.Len() != 3+(2-wantRuns) || len(c.reads) > 7*runs {
					t.Errorf("%s%s: %v after %d runs and %d gets, and %d keys are left", prefix, changed, err, runs, len(c.reads), c.data.Len())
				}
			})
		}
	}
}

func TestAWideJobKnowsTheTimeOfEachKeysShard(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, deleted := withJobs(t, 0, 2), 0
		c.data.Do(writeOn("k9", write.Write{Op: command.Put, Expiry: &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: 5000}}}))
		var got *kvpb.Response
		err := <-c.start("k0", func(tx *Tx) (err error) {
			if err := deletes("k", []int{0, 1}, &deleted)(tx); err != nil {
				return err
			}
			got, err = tx.Do(headRequest([]byte("k9")))
			return err
		})
		if err != nil || got.GetGet().GetTtlMs() != 5000 {
			t.Errorf("%v, %v", got, err)
		}
	})
}

func TestAJobWithTooManyKeysIsRefusedAndChangesNothing(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t)
		c.data.Put(jobKey(0), "data")
		err := <-c.start(shop+"k", func(tx *Tx) (err error) {
			for n := 0; err == nil; n++ {
				_, err = tx.Do(writeOn(jobKey(n), write.Write{Op: command.Put}))
			}
			return err
		})
		want := fmt.Sprintf("uses more than %d keys; nothing was written", MaxWideKeys)
		if left := c.data.Scan(&kvpb.ScanRequest{}); err == nil || !strings.Contains(err.Error(), want) || len(left) != 1 || string(left[0].Value) != "data" {
			t.Errorf("%v, and %d keys are left", err, len(left))
		}
	})
}

func TestAFailedPageFailsOnlyAWideJob(t *testing.T) {
	for wideAfterKeys, wantDeleted := range map[int]bool{MaxKeys: true, 2: false} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			c, deleted := withJobs(t, 100, wideAfterKeys), 0
			c.instead = func(r *kvpb.Request) *transact.Result {
				if r.GetScanPage() != nil {
					return failure(kvpb.Reason_REASON_BUSY, 0)
				}
				return nil
			}
			err := <-c.start(shop+"k", drains(shuffled(100), &deleted))
			if (err == nil) != wantDeleted || c.data.Get(jobKey(0)).Found == wantDeleted {
				t.Errorf("wide after %d keys: %v", wideAfterKeys, err)
			}
		})
	}
}

func TestWideJobsDoWhatTheShardWould(t *testing.T) {
	anyKeys := []string{"a", "b", "{t}c", "{t}d", "{u}e"}
	compareRoundsWithShard(t, anyKeys, 6, randomRequest, func(c *cluster) { c.config.WideAfterKeys = 1 })
	keys := []string{shop + "a", shop + "b", shop + "c", shop + "d", shop + "e"}
	compareRoundsWithShard(t, keys, 6, func(r *rand.Rand, keys []string) *kvpb.Request {
		if order := r.Perm(len(keys)); r.IntN(8) == 0 {
			return opOn(keys[order[0]], collection.Rename, keys[order[1]])
		}
		return randomRequest(r, keys)
	}, func(c *cluster) { c.config.WideAfterKeys = 1 })
}

func TestOnlyAWideJobGetsMoreTime(t *testing.T) {
	const ok, late = kvpb.Reason_REASON_UNSPECIFIED, kvpb.Reason_REASON_BUSY
	for _, scene := range []struct {
		wideAfterKeys int
		needs         time.Duration
		want          outcome
	}{
		{MaxKeys, 30 * time.Second, outcome{late, 9500 * time.Millisecond}},
		{2, 30 * time.Second, outcome{ok, 30 * time.Second}},
		{2, time.Hour, outcome{late, 57 * time.Second}},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			c, deleted := withJobs(t, 1, scene.wideAfterKeys), 0
			got := <-c.startFor("", func(ctx context.Context, tx *Tx) error {
				if err := drains([]int{0}, &deleted)(tx); err != nil {
					return err
				}
				select {
				case <-ctx.Done():
					return context.Cause(ctx)
				case <-time.After(scene.needs):
					return nil
				}
			})
			if got != scene.want || c.data.Get(jobKey(0)).Found == (got.reason == ok) {
				t.Errorf("%+v: %+v", scene, got)
			}
		})
	}
}

func TestAWideJobIsRefusedWithoutAnotherAttempt(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, deleted, runs := withJobs(t, 10, 8), 0, 0
		tooMany := func(tx *Tx) error { return cmp.Or(drains(shuffled(10), &deleted)(tx), tx.TooManyKeys(MaxWideKeys)) }
		err := <-c.start(shop+"k", duringFirstRun(tooMany, &runs, func() { c.data.Put(jobKey(5), "new") }))
		if kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_TOO_LARGE || runs != 1 {
			t.Errorf("%v after %d runs", err, runs)
		}
	})
}
