package optimistic

import (
	"errors"
	"fmt"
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

// together runs jobs in one round, and returns their errors.
func (c *cluster) together(jobs ...func(*Tx) error) (err error) {
	c.hold("a")
	var results []<-chan error
	for _, run := range jobs {
		results = append(results, c.start("a", run))
	}
	for _, done := range results {
		err = errors.Join(err, <-done)
	}
	return err
}

func TestACommitHasTheWritesOfEachJobInTheirOrder(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t)
		hour := writeOn("a", write.Write{Op: command.Expire, Expiry: &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: 3_600_000}}})
		err := c.together(
			writes(command.Increment, "a a"), writes(command.Increment, "b"), sends(hour),
			func(tx *Tx) error { return errors.Join(writes(command.Increment, "a")(tx), errPlanned) },
			writes(command.Increment, "a"), writes(command.Delete, "b"),
			sends(opOn("b", collection.RPush, "x")), writes(command.Delete, "b"),
		)
		if !errors.Is(err, errPlanned) || c.Commits.Load() != 1 {
			t.Fatalf("%v, in %d commits", err, c.Commits.Load())
		}
		var got []string
		for _, op := range c.commits[len(c.commits)-1].ThenOps {
			w := write.Of(op.GetWrite())
			names := map[command.Kind]string{command.Put: "=" + string(w.Value), command.Delete: "-", command.Expire: "@", command.Collection: "+"}
			got = append(got, string(w.Key)+names[w.Op])
		}
		if want := "a=2 b=1 a@ a=3 b- b+ b-"; strings.Join(got, " ") != want || c.data.Get("a").TtlMs == 0 {
			t.Errorf("the commit has %v, want %s; it leaves %v", got, want, c.data.Get("a"))
		}
	})
}

// The second job saw the key alive. The reference is that each job commits alone.
func TestAnExpiryThatPassesBeforeASharedCommitLeavesLaterJobsRight(t *testing.T) {
	for name, test := range map[string]struct {
		create, later *kvpb.Request
		want          string
	}{
		"increment": {writeOn("a", write.Write{Op: command.Put, Value: []byte("7")}), writeOn("a", write.Write{Op: command.Increment, Number: 1}), "true 1"},
		"persist":   {writeOn("a", write.Write{Op: command.Put}), writeOn("a", write.Write{Op: command.Expire, Expiry: never}), "false "},
		"op":        {opOn("a", collection.HSet, "old", "1"), opOn("a", collection.HSet, "new", "1"), "true "},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			c := newCluster(t)
			c.data.Do(test.create)
			var sawKey, applied bool
			expireSoon := func(tx *Tx) error {
				return sends(writeOn("a", write.Write{Op: command.Expire, Expiry: expiryAt(uint64(time.Now().UnixMilli()) + 5)}))(tx)
			}
			slow := func(run func(*Tx) error) func(*Tx) error {
				return func(tx *Tx) error {
					defer time.Sleep(10 * time.Millisecond) // a slow job, on the fake clock
					return run(tx)
				}
			}
			err := c.together(slow(expireSoon), func(tx *Tx) error {
				before, err := tx.load([]byte("a"))
				if err != nil {
					return err
				}
				response, err := tx.Do(test.later)
				sawKey, applied = before.exists, write.ResultOf(response).Applied
				return err
			})
			if got := fmt.Sprint(applied, " ", string(c.data.Do(getRequest([]byte("a"))).GetGet().GetValue())); err != nil || sawKey || got != test.want {
				t.Errorf("safety violation: %s: %v; the job saw the expired key: %v; got %q, want %q", name, err, sawKey, got, test.want)
			}
		})
	}
}

func TestTheWritesOfManyJobsStayWithinTheLimitsOfATxn(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t)
		var jobs []func(*Tx) error
		for range 200 {
			jobs = append(jobs, writes(command.Increment, "a {a}1 {a}2 {a}3 {a}4 {a}5 {a}6 {a}7"))
		}
		start := c.config.Start
		c.config.Start = func(r *kvpb.Request, o transact.Options, respond func(*kvpb.Response)) {
			if txn := r.GetTxn(); len(txn.GetCompare())+len(txn.GetThenOps())+len(txn.GetElseOps()) > command.MaxBatch {
				t.Errorf("an ordinary Txn has %d writes", len(txn.ThenOps))
			}
			start(r, o, respond)
		}
		if err := c.together(jobs...); err != nil || c.data.WritesOf("{a}7") != 200 {
			t.Errorf("%v, after %d writes", err, c.data.WritesOf("{a}7"))
		}
	})
}
