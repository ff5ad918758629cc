package optimistic

import (
	"context"
	"errors"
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
	"github.com/miruvor/miruvor/shard/fsmtest"
	"github.com/miruvor/miruvor/shard/write"
)

// opOn returns the request for an op. Its arguments are integers and strings.
func opOn(key string, code collection.Code, args ...any) *kvpb.Request {
	op := collection.Op{Code: code}
	for _, arg := range args {
		if n, isInt := arg.(int); isInt {
			op.Ints = append(op.Ints, int64(n))
			continue
		}
		op.Args = append(op.Args, []byte(arg.(string)))
	}
	if code.Writes() {
		return write.OpWrite([]byte(key), collection.AppendOp(nil, &op), 0)
	}
	return write.OpRead([]byte(key), collection.AppendOp(nil, &op))
}

func writeOn(key string, w write.Write) *kvpb.Request {
	w.Key = []byte(key)
	return w.Request()
}

func valueOf(response *kvpb.Response) collection.Value {
	r, _ := write.ReplyOf(response)
	return r.Decode()
}

// pushMany fills a list with the numbers from zero, padded so that it has many nodes.
func pushMany(key string, n int) *kvpb.Request {
	var values []any
	for i := range n {
		values = append(values, fmt.Sprintf("%0100d", i))
	}
	return opOn(key, collection.RPush, values...)
}

func sends(requests ...*kvpb.Request) func(*Tx) error {
	return func(tx *Tx) error {
		for _, r := range requests {
			if _, err := tx.Do(r); err != nil {
				return err
			}
		}
		return nil
	}
}

var errPlanned = errors.New("planned")

func randomRequest(r *rand.Rand, keys []string) *kvpb.Request {
	key, text := keys[r.IntN(len(keys))], strings.Repeat(fmt.Sprint(r.IntN(10)), 1+r.IntN(400))
	requests := []*kvpb.Request{
		pushMany(key, 1+r.IntN(150)), pushMany(key, 60), opOn(key, collection.LPush, text), opOn(key, collection.LPop, r.IntN(80)), opOn(key, collection.RPop),
		opOn(key, collection.LSet, r.IntN(200)-100, text), opOn(key, collection.LSet, -1, text), opOn(key, collection.LTrim, r.IntN(30), -1-r.IntN(30)),
		opOn(key, collection.LRange, 0, -1), opOn(key, collection.LRange, 0, -1), opOn(key, collection.LIndex, r.IntN(200)),
		opOn(key, collection.HSet, "field", text), opOn(key, collection.HDel, "field"),
		writeOn(key, write.Write{Op: command.Expire, Expiry: expiryAt(farFutureMs + r.Uint64N(9))}),
		writeOn(key, write.Write{Op: command.Expire, Expiry: never}), writeOn(key, write.Write{Op: command.Delete}),
		writeOn(key, write.Write{Op: command.Append, Value: []byte("x"), Condition: &kvpb.Condition{Is: &kvpb.Condition_Present{Present: true}}}),
	}
	if r.IntN(40) == 0 {
		return writeOn(key, write.Write{Op: command.Put, Expiry: &kvpb.Expiry{Is: &kvpb.Expiry_Keep{Keep: true}}})
	}
	return requests[r.IntN(len(requests))]
}

func resultText(response *kvpb.Response) string {
	r, _ := write.ReplyOf(response)
	return fmt.Sprintf("%q %v %v", r, write.ResultOf(response).Applied, response.GetError().GetReason())
}

func describe(s *fsmtest.Store, keys []string) (text string) {
	for _, key := range keys {
		head := s.Do(&kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte(key), OmitValue: true}}}).GetGet()
		text += fmt.Sprintln(key, head.Found, head.Type, head.Length, head.ExpiryMs, resultText(s.Do(opOn(key, collection.Dump, 0))))
	}
	return text
}

func TestRoundsDoToCollectionsWhatTheShardWould(t *testing.T) {
	compareRoundsWithShard(t, []string{"a", "b", "c"}, 4, randomRequest)
}

// Some jobs fail, and others begin with a command that fails. Neither may leave a trace.
func compareRoundsWithShard(t *testing.T, keys []string, perJob int, drawOne func(*rand.Rand, []string) *kvpb.Request, setUp ...func(*cluster)) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, direct, r := newCluster(t), fsmtest.NewStore(fsmtest.Options{}), rand.New(rand.NewPCG(1, 1))
		for _, f := range setUp {
			f(c)
		}
		draw := func() (requests []*kvpb.Request) {
			for range r.IntN(perJob) {
				requests = append(requests, drawOne(r, keys))
			}
			return requests
		}
		for round := range 150 {
			c.hold("a")
			var done []<-chan error
			for range 5 {
				undone, kept, fails := draw(), draw(), r.IntN(4) == 0
				var want []string
				for i := 0; i < len(kept) && !fails; i++ {
					want = append(want, resultText(direct.Do(kept[i])))
				}
				done = append(done, c.start("a", func(tx *Tx) error {
					if err := tx.Atomically(func() error { return errors.Join(sends(undone...)(tx), errPlanned) }); !errors.Is(err, errPlanned) {
						return err
					}
					for i, request := range kept {
						if response, err := tx.Do(request); err != nil || (!fails && resultText(response) != want[i]) {
							t.Errorf("round %d: %v, got %.200s, want %.200s", round, err, resultText(response), want)
						}
					}
					if fails {
						return errPlanned
					}
					return nil
				}))
			}
			for _, result := range done {
				if err := <-result; err != nil && err != errPlanned {
					t.Fatalf("round %d: %v", round, err)
				}
			}
			if got, want := describe(c.data, keys), describe(direct, keys); got != want || t.Failed() {
				t.Fatalf("round %d leaves\n%.900s\nwant\n%.900s", round, got, want)
			}
		}
		synctest.Wait()
		if err := c.data.Check(); err != nil || c.Conflicts.Load() > 0 || c.config.Budget.Used() != 0 {
			t.Errorf("%v, %d conflicts, %d bytes charged", err, c.Conflicts.Load(), c.config.Budget.Used())
		}
	})
}

// The job writes nothing and reads one key, so no commit would notice.
func TestAJobNeverSeesNodesOfTwoVersions(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, changed := newCluster(t), false
		c.data.Do(pushMany("a", 500))
		var first, last collection.Value
		err := <-c.start("a", func(tx *Tx) error {
			response, err := tx.Do(opOn("a", collection.LIndex, 0))
			if err != nil {
				return err
			}
			first = valueOf(response)
			if !changed {
				changed = true
				c.data.Do(opOn("a", collection.LSet, 0, "new"))
				c.data.Do(opOn("a", collection.LSet, -1, "new"))
			}
			response, err = tx.Do(opOn("a", collection.LIndex, -1))
			last = valueOf(response)
			return err
		})
		if err != nil || string(first.Bytes) != "new" || string(last.Bytes) != "new" {
			t.Errorf("%v, first %q, last %q", err, first.Bytes, last.Bytes)
		}
	})
}

func TestAnExpiryThatPassesBeforeTheCommitRemovesWhatWasAddedAfterIt(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t)
		c.data.Do(opOn("a", collection.HSet, "old", "1"))
		soon := writeOn("a", write.Write{Op: command.Expire, Expiry: expiryAt(uint64(time.Now().UnixMilli()) + 5)})
		err := <-c.start("a", func(tx *Tx) error {
			defer time.Sleep(10 * time.Millisecond) // a slow job, on the fake clock
			return sends(soon, opOn("a", collection.HSet, "new", "1"))(tx)
		})
		if left := valueOf(c.data.Do(opOn("a", collection.HLen))).Int; err != nil || left != 0 {
			t.Errorf("%v, and %d fields are left", err, left)
		}
	})
}

func TestAnOpKeepsItsTimeUntilTheCommit(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t)
		add := collection.Op{Code: collection.XAdd, Flags: collection.XAutoID, Ints: make([]int64, 5), Args: [][]byte{[]byte("f"), []byte("v")}}
		err := <-c.start("a", func(tx *Tx) error {
			defer time.Sleep(10 * time.Millisecond) // a slow job, on the fake clock
			return sends(write.OpWrite([]byte("a"), collection.AppendOp(nil, &add), 0))(tx)
		})
		if entries := valueOf(c.data.Do(opOn("a", collection.XLen))).Int; err != nil || entries != 1 {
			t.Errorf("%v, and the stream has %d entries", err, entries)
		}
	})
}

func TestAfterARollbackOnlyTheJobThatCausedItFails(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t)
		c.instead = func(r *kvpb.Request) *transact.Result {
			for _, op := range r.GetTxn().GetThenOps() {
				if generic := op.GetWrite().GetGeneric(); string(generic.GetKey()) == "b" {
					generic.Number++ // the checksum of another release
				}
			}
			return nil
		}
		c.hold("a")
		first := c.start("a", sends(opOn("a", collection.RPush, "1")))
		second := c.start("a", sends(opOn("a", collection.RPush, "2"), opOn("b", collection.RPush, "2")))
		third := c.start("a", sends(opOn("a", collection.RPush, "3")))
		if err, refusal := errors.Join(<-first, <-third), <-second; err != nil || kvpb.DetailOf(refusal).GetKind() != kvpb.Kind_KIND_REFUSED {
			t.Errorf("the others: %v; the job itself: %v", err, refusal)
		}
		items := valueOf(c.data.Do(opOn("a", collection.LRange, 0, -1))).Items
		if len(items) != 2 || string(items[0].Bytes) != "1" || string(items[1].Bytes) != "3" {
			t.Errorf("the list holds %v", items)
		}
	})
}

func TestOpsThatAShardDoesNotKnowFailOnlyTheirJob(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t)
		c.instead = func(r *kvpb.Request) *transact.Result {
			if !usesKey(r, "b") {
				return nil
			}
			return failure(kvpb.Reason_REASON_UNIMPLEMENTED, 'a')
		}
		c.hold("a")
		ops, plain := c.start("a", sends(opOn("b", collection.RPush, "1"))), c.start("a", writes(command.Increment, "a c"))
		if refusal, err := <-ops, <-plain; kvpb.DetailOf(refusal).GetReason() != kvpb.Reason_REASON_UNIMPLEMENTED || err != nil {
			t.Errorf("ops: %v; strings: %v", refusal, err)
		}
	})
}

// takeNext pops an ID, follows it over two derived keys, and fails if one is missing.
func takeNext(_ context.Context, tx *Tx) error {
	response, err := tx.Do(opOn("a", collection.LPop))
	key := "b" + string(valueOf(response).Bytes)
	for range 2 {
		if err != nil {
			return err
		}
		response, err = tx.Do(getRequest([]byte(key)))
		if err == nil && !response.GetGet().GetFound() {
			return errPlanned
		}
		key = string(response.GetGet().GetValue())
	}
	return errors.Join(err, sends(opOn("c", collection.HSet, key, "done"))(tx))
}

// Each job waits for its two keys. A round therefore runs out of time, and postpones its remaining jobs.
func TestJobsThatWaitForDerivedKeysEachTakeEffectOnce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const jobs, roundTrip = 50, 10 * time.Millisecond
		c := newCluster(t)
		c.data.Do(pushMany("a", jobs+1))
		for i := range jobs {
			c.data.Put(fmt.Sprintf("b%0100d", i), fmt.Sprint("next", i))
			c.data.Put(fmt.Sprint("next", i), fmt.Sprint("last", i))
		}
		c.config.Start = func(r *kvpb.Request, _ transact.Options, respond func(*kvpb.Response)) {
			time.AfterFunc(roundTrip, func() { respond(c.do(r).Response) })
		}
		c.hold("a")
		began, done := time.Now().Add(time.Second), make(chan error, jobs)
		for range jobs {
			c.Submit(&Job{
				Context: t.Context(), Keys: [][]byte{[]byte("a"), []byte("c")}, Run: takeNext,
				Abandoned: func() bool { return false }, Done: func(err error) { done <- err },
			})
		}
		for range jobs {
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}
		steps := int(time.Since(began) / roundTrip)
		left, finished := valueOf(c.data.Do(opOn("a", collection.LLen))).Int, valueOf(c.data.Do(opOn("c", collection.HLen))).Int
		if steps > 3*jobs || c.Commits.Load() < 2 || left != 1 || finished != jobs {
			t.Errorf("%d round trips, %d commits, %d IDs left, %d finished", steps, c.Commits.Load(), left, finished)
		}
	})
}
