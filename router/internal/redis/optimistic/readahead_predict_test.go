package optimistic

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

const (
	predictedJobs = 50
	// fewSteps is far below one round trip for each job.
	fewSteps = 12
)

// testCall may read all keys but one.
type testCall struct{ arg, forbidden string }

func (testCall) Function() any             { return "function" }
func (c testCall) Args() [][]byte          { return [][]byte{[]byte("same"), []byte(c.arg)} }
func (c testCall) MayRead(key []byte) bool { return string(key) != c.forbidden }

// runCalls runs one round of jobs, and returns the round trips of its reads.
func (c *cluster) runCalls(call func(n int) testCall, run func(tx *Tx, n int) error) (steps int) {
	const roundTrip = time.Millisecond
	c.config.Start = func(r *kvpb.Request, _ transact.Options, respond func(*kvpb.Response)) {
		time.AfterFunc(roundTrip, func() { respond(c.do(r).Response) })
	}
	c.hold("a")
	began, done := time.Now().Add(time.Second), make(chan error, predictedJobs)
	for n := range predictedJobs {
		runJob := func(_ context.Context, tx *Tx) error { return run(tx, n) }
		c.Submit(&Job{
			Context: c.t.Context(), Keys: [][]byte{[]byte("a")}, Call: call(n), Run: runJob,
			Abandoned: func() bool { return false }, Done: func(err error) { done <- err },
		})
	}
	for n := range predictedJobs {
		if err := <-done; err != nil {
			c.t.Errorf("job %d: %v", n, err)
		}
	}
	return int(time.Since(began) / roundTrip)
}

func noArgs(int) testCall { return testCall{} }

// idOf is long, so that a collection of IDs has many nodes.
func idOf(n int) string { return fmt.Sprintf("%0100d", n*7919%1000) }

func withID(n int) testCall { return testCall{arg: idOf(n)} }

// expectRecord fails unless the key that is derived from an ID holds that ID.
func expectRecord(tx *Tx, id string) error {
	response, err := tx.Do(getRequest([]byte("b:" + id + ":data")))
	if got := string(response.GetGet().GetValue()); err == nil && got != id {
		return fmt.Errorf("the record of %s holds %q", id, got)
	}
	return err
}

func newClusterWithRecords(t *testing.T, id func(n int) string) *cluster {
	c := newCluster(t)
	for n := range 1000 {
		c.data.Put("b:"+id(n)+":data", id(n))
	}
	return c
}

func (c *cluster) expectReadInFewSteps(steps, keys int) {
	c.t.Helper()
	if steps > fewSteps || len(c.reads) != keys || c.Predictions.Load() != 1 {
		c.t.Errorf("%d round trips, %d reads of keys and %d predictions; want at most %d, %d and 1",
			steps, len(c.reads), c.Predictions.Load(), fewSteps, keys)
	}
}

func TestKeysWithAnIDFromAnArgumentAreReadTogether(t *testing.T) {
	for name, arg := range map[string]func(n int) string{
		"alone":       idOf,
		"JSON":        func(n int) string { return fmt.Sprintf(`{"name":%q,"id":%q}`, strings.Repeat("x", 1+n%3), idOf(n)) },
		"MessagePack": func(n int) string { return "\x93\xa2b:\xda\x00\x80" + idOf(n) + "\xa4name" },
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				c := newClusterWithRecords(t, idOf)
				steps := c.runCalls(func(n int) testCall { return testCall{arg: arg(n)} }, func(tx *Tx, n int) error { return expectRecord(tx, idOf(n)) })
				c.expectReadInFewSteps(steps, predictedJobs+2)
			})
		})
	}
}

func TestKeysWithAPoppedIDAreReadTogether(t *testing.T) {
	for _, pop := range []collection.Code{collection.LPop, collection.RPop, collection.ZPopMin, collection.ZPopMax} {
		t.Run(pop.String(), func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				c := newClusterWithRecords(t, idOf)
				for n := range 1000 {
					add := opOn("a", collection.ZAdd, int(collection.FromFloat(float64(n))), idOf(n))
					if pop == collection.LPop || pop == collection.RPop {
						add = opOn("a", collection.RPush, idOf(n))
					}
					c.data.Do(add)
				}
				waited := 0
				c.runCalls(noArgs, func(tx *Tx, _ int) error {
					response, err := tx.Do(opOn("a", pop))
					if err != nil {
						return err
					}
					reply, _ := write.ReplyOf(response)
					popped, rest := reply.Next()
					if popped.Kind.IsAggregate() {
						popped, _ = rest.Next()
					}
					waits := tx.waits
					err = expectRecord(tx, string(popped.Bytes))
					waited += tx.waits - waits
					return err
				})
				if waited != 1 || c.Predictions.Load() != 1 || len(c.reads) != predictedJobs+2 {
					t.Errorf("%d jobs have waited for their record, after %d predictions and %d reads of keys", waited, c.Predictions.Load(), len(c.reads))
				}
			})
		})
	}
}

func TestKeysWithACountedIDAreReadTogether(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWithRecords(t, func(n int) string { return fmt.Sprint(n) })
		c.data.Put("a", "70")
		steps := c.runCalls(noArgs, func(tx *Tx, n int) error {
			return errors.Join(sends(writeOn("a", write.Write{Op: command.Increment, Number: 1}))(tx), expectRecord(tx, fmt.Sprint(71+n)))
		})
		c.expectReadInFewSteps(steps, predictedJobs+2)
	})
}

// addID returns an op that adds an ID to the collection "a".
func addID(code collection.Code, id string) *kvpb.Request {
	switch code {
	case collection.HSet:
		return opOn("a", code, id, "value")
	case collection.ZAdd:
		return opOn("a", code, int(collection.FromFloat(1)), id)
	default:
		return opOn("a", code, id)
	}
}

func newClusterWithIDs(t *testing.T, add collection.Code) *cluster {
	c := newCluster(t)
	for n := range 1000 {
		c.data.Do(addID(add, idOf(n)))
	}
	return c
}

func TestTheLeavesOfTheIDsOfAllCallsAreReadTogether(t *testing.T) {
	for _, add := range []collection.Code{collection.HSet, collection.SAdd, collection.ZAdd} {
		t.Run(add.String(), func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				c := newClusterWithIDs(t, add)
				steps := c.runCalls(withID, func(tx *Tx, n int) error { return sends(addID(add, idOf(n)))(tx) })
				c.expectReadInFewSteps(steps, 2)
			})
		})
	}
}

func TestAPredictedReadThatFailsFailsNoJob(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, refused := newClusterWithIDs(t, collection.HSet), 0
		c.instead = func(r *kvpb.Request) *transact.Result {
			if collection.CodeOf(r.GetFetchNodes().GetOp()) != collection.HMGet {
				return nil
			}
			refused++
			return failure(kvpb.Reason_REASON_TOO_LARGE, 'a')
		}
		c.runCalls(withID, func(tx *Tx, n int) error { return sends(addID(collection.HSet, idOf(n)))(tx) })
		if refused == 0 {
			t.Error("nothing was predicted")
		}
	})
}

// No separator marks the ID in the second key, so only the first key of each job is predicted.
func TestAJobWaitsOnlyForTheKeyThatThePredictionHasMissed(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWithRecords(t, idOf)
		steps := c.runCalls(withID, func(tx *Tx, n int) error {
			return errors.Join(expectRecord(tx, idOf(n)), sends(getRequest([]byte("c"+idOf(n))))(tx))
		})
		if steps > predictedJobs+fewSteps || len(c.reads) != 2*predictedJobs+2 || c.Predictions.Load() != 1 {
			t.Errorf("%d round trips, %d reads of keys and %d predictions", steps, len(c.reads), c.Predictions.Load())
		}
	})
}

// Only the first call reads a record, so every prediction is wrong.
func TestAWrongPredictionIsNotComparedAndAForbiddenOneNotRead(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, forbidden := newClusterWithRecords(t, idOf), "b:"+idOf(7)+":data"
		c.runCalls(func(n int) testCall { return testCall{idOf(n), forbidden} }, func(tx *Tx, n int) error {
			if n == 0 {
				return expectRecord(tx, idOf(n))
			}
			return writes(command.Increment, "a")(tx)
		})
		compared := len(c.commits[len(c.commits)-1].Compare)
		if slices.Contains(c.reads, forbidden) || len(c.reads) != predictedJobs+1 || compared != 2 {
			t.Errorf("%d keys are compared, and read were %q", compared, c.reads)
		}
	})
}
