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

// bill is the work that a job was charged.
type bill struct{ work int }

func (*bill) ChargeTime(time.Duration) {}

func (b *bill) ChargeWork(work int) { b.work += work }

func (*bill) ChargeMore(_, _ int) {}

// startBilled submits a job of a user to the queue of "a".
func (c *cluster) startBilled(user string, run func(*Tx) error) (*bill, <-chan error) {
	b, done := &bill{}, make(chan error, 1)
	c.Submit(&Job{
		Context: c.t.Context(), User: user, Keys: [][]byte{[]byte("a")}, Payer: b, Run: func(_ context.Context, tx *Tx) error { return run(tx) },
		Abandoned: func() bool { return false }, Done: func(err error) { done <- err },
	})
	return b, done
}

// listBytes is the least size of the list of withLongList, whose last element is "last".
const listBytes = 2_000_000

func withLongList(t *testing.T) *cluster {
	c := newCluster(t)
	c.data.Do(pushMany("list", listBytes/100))
	c.data.Do(opOn("list", collection.RPush, "last"))
	return c
}

func TestAJobPaysForItsOwnReadsAndWritesInASharedRound(t *testing.T) {
	const reported = 50 << 20
	search := func(element string) func(*Tx) error { return sends(opOn("list", collection.LRem, 0, element)) }
	for name, tc := range map[string]struct {
		run         func(*Tx) error
		least, most int
	}{
		"a search in vain":    {search("absent"), listBytes, 3 * listBytes / 2},
		"a search that finds": {search("last"), 2 * listBytes, 5 * listBytes},
		"a search that fails": {func(tx *Tx) error { return errors.Join(search("last")(tx), errPlanned) }, listBytes, 3 * listBytes / 2},
		"a padded string":     {sends(writeOn("s", write.Write{Op: command.SetRange, Number: listBytes, Value: []byte("x")})), listBytes - chargedWork, listBytes},
		"reported work":       {sends(getRequest([]byte("reported"))), reported, reported},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			c := withLongList(t)
			c.instead = func(r *kvpb.Request) *transact.Result {
				result := c.apply(r)
				if string(r.GetGet().GetKey()) == "reported" {
					result.Response.Work = reported
				}
				return &result
			}
			c.hold("a")
			before, _ := c.startBilled("bob", writes(command.Increment, "a"))
			heavy, _ := c.startBilled("ann", tc.run)
			after, done := c.startBilled("bob", writes(command.Increment, "a"))
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			if heavy.work < tc.least || heavy.work > tc.most {
				t.Errorf("%s is charged %d, want %d to %d", name, heavy.work, tc.least, tc.most)
			}
			if others := before.work + after.work; others > 0 {
				t.Errorf("beside %s, the others are charged %d", name, others)
			}
		})
	}
}

func TestACostlyJobCommitsAloneInTheNameOfItsUser(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := withLongList(t)
		var users []string
		start, startTxn := c.config.Start, c.config.StartTxn
		c.config.Start = func(r *kvpb.Request, o transact.Options, respond func(*kvpb.Response)) {
			if r.GetTxn() != nil {
				users = append(users, o.User)
			}
			start(r, o, respond)
		}
		c.config.StartTxn = func(r *kvpb.Request, o transact.Options, respond func(transact.Result)) {
			users = append(users, o.User)
			startTxn(r, o, respond)
		}
		c.hold("a")
		c.startBilled("bob", writes(command.Increment, "a"))
		c.startBilled("ann", sends(opOn("list", collection.LRem, 0, "last")))
		c.startBilled("bob", sends(opOn("list", collection.RPush, strings.Repeat("large, and not open-ended", 100_000))))
		_, done := c.startBilled("bob", writes(command.Increment, "a"))
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if want := []string{"bob", "ann", "bob"}; !slices.Equal(users, want) {
			t.Errorf("the commits were for %q, want %q", users, want)
		}
	})
}

// C11. Each job stays far below the limit, and only their shared commit would exceed it.
func TestACommitWithTooMuchWorkIsNeverSent(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const offset, fitting = 4_000_000, command.MaxOutput / 4_000_000
		c := newCluster(t)
		var jobs []func(*Tx) error
		for i := range fitting + 1 {
			jobs = append(jobs, sends(writeOn(fmt.Sprint("{a}", i), write.Write{Op: command.SetRange, Number: offset, Value: []byte("x")})))
		}
		if err := c.together(jobs...); err != nil {
			t.Fatal(err)
		}
		for _, txn := range c.commits {
			if len(txn.Compare) > fitting {
				t.Errorf("a commit pads %d strings", len(txn.Compare))
			}
		}
		if got := c.data.WritesOf(fmt.Sprint("{a}", fitting)); got == 0 {
			t.Error("the last string was not written")
		}
	})
}
