package store

import (
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// writeIntoTail acknowledges a write of "last" that one follower holds only in its log, and the other lacks. It then
// stops the leader for good.
func (c *cluster) writeIntoTail() (holder, lagging ident.StoreID) {
	c.write(5)
	c.eventually("all have applied", func() bool {
		return c.report(1).Applied > 5 && c.report(1).Applied == c.report(2).Applied && c.report(2).Applied == c.report(3).Applied
	})
	leader := c.leader()
	holder, lagging = leader%3+1, (leader+1)%3+1
	c.seal(1, 1, lagging)
	c.cutCommits(holder)
	c.ask(1, putCall("last", "v"))
	c.seal(1, 1, holder, leader)
	c.isolate(leader)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cut = nil
	return holder, lagging
}

func TestATailOutlastsRestartsAndCanceledAttempts(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.refuse.Store(1 << 40) // no snapshots
		holder, lagging := c.writeIntoTail()
		c.eventually("the holder runs with an empty log", func() bool {
			c.instruct(holder, &metapb.Shard{Id: 1, Version: 1, Generation: 1}, &pdpb.Unseal{Attempt: 1})
			return c.report(holder).GetState() == pdpb.ReplicaState_REPLICA_STATE_JOINING
		})
		reports := c.seal(1, 2, holder, lagging)
		c.restart(holder)
		tail := reports[0].Sealed.Tail
		if len(tail) == 0 {
			t.Fatalf("it reports no tail: %v", reports[0])
		}

		end := tail[len(tail)-1]
		reports[0].Applied, reports[0].Sealed.AppliedTerm = end.Index, end.Term
		c.beginOn(c.formation(2, 2, reports), holder, lagging)
		if a := c.ask(1, getCall("last")); string(a.GetGet().GetValue()) != "v" {
			t.Errorf("the acknowledged write reads as %v", a)
		}
		if saved, err := c.stores[holder].config.Local.SealedTail(1); err != nil || len(saved.Entries) > 0 {
			t.Errorf("the new generation still has the saved tail %v: %v", saved, err)
		}
	})
}

func TestATailBeyondTheBaseIsNotApplied(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		holder, lagging := c.writeIntoTail()
		c.beginOn(c.formation(2, 1, c.seal(1, 1, holder, lagging)), holder, lagging)
		if a := c.ask(1, getCall("last")); a.GetGet().GetFound() {
			t.Errorf("an entry behind the base reads as %v", a)
		}
	})
}

func TestATailHasOnlyEntriesThatARecoveryMayApply(t *testing.T) {
	term := ident.FirstTerm(1) + 1
	step := func(kind command.Kind) []byte {
		return fsm.EncodeEntry(command.Header{Proposer: 1, Count: 1}, []*fsm.Proposal{{Command: command.Command{
			Kind: kind, Fence: command.Fence{Term: 1, Number: 1}, Number: 1, Value: []byte("split"),
		}}}, 0)
	}
	for name, c := range map[string]struct {
		generation  uint32
		appliedTerm uint64
		entry13     []byte
		want        int
	}{
		"the mark of a split": {1, term, step(command.Mark), 3},
		"the end of a split":  {1, term, step(command.EndShard), 1},
		"too many bytes":      {1, term, make([]byte, maxTailBytes+1), 1},
		"another history":     {1, term + 1, nil, 0},
		"a later generation":  {2, term, nil, 0},
	} {
		d := &sealedReplica{state: fsm.State{Generation: c.generation, Applied: raftlog.Position{Index: 11, Term: c.appliedTerm}}}
		d.setTail(logTail{raftlog.Position{Index: 10, Term: term}, raftmsg.Entries{
			{Index: 11, Term: term}, {Index: 12, Term: term}, {Index: 13, Term: term, Data: c.entry13}, {Index: 14, Term: term},
		}.Raft()})
		if got := len(d.tail.entries); got != c.want {
			t.Errorf("%s: the tail has %d entries, want %d", name, got, c.want)
		}
	}
}
