package shard

import (
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// loner is the only replica of a group, with a store that keeps and applies at
// once.
type loner struct{ *Replica }

func newLoner(t *testing.T) loner {
	id, at := ident.PeerID(replicaID(1, 1)), raftlog.Position{Index: 1, Term: 1}
	conf := fsm.Configuration{Index: 1, ConfState: raftmsg.ConfState{Voters: []uint64{uint64(id)}}}
	r, err := NewReplica(Identity{1, 1, id}, raftlog.New(1, 1, id, at, conf.ConfState, 1), at, conf, 1, true,
		Config{Clock: func() uint64 { return 1 }})
	if err != nil {
		t.Fatal(err)
	}
	r.Campaign()
	l := loner{r}
	l.work()
	if !l.Leads() {
		t.Fatal("it does not lead")
	}
	return l
}

func (l loner) work() {
	for l.HasWork() {
		var out Outbox
		l.Ready(&out)
		for _, v := range out.Votes {
			l.VoteRecorded(v.HardState, &out)
		}
		for _, reply := range out.Replies {
			l.Persisted(reply, &out)
		}
		for i := range out.Applies {
			last := out.Applies[i].Entries[len(out.Applies[i].Entries)-1]
			l.Applied(&out.Applies[i], raftlog.Position{Index: last.GetIndex(), Term: last.GetTerm()})
		}
	}
}

// A leader waits some ticks between raising two fences. A quiesced group does not tick, so it
// would never raise the second.
func TestLeaderWithAPendingFenceDoesNotQuiesce(t *testing.T) {
	l := newLoner(t)
	everybody := func(ident.StoreID) bool { return true }
	l.RaiseFence(command.Fence{Term: 1, Number: 1})
	l.work()
	began := l.applied
	for range 100 {
		if l.RaiseFence(command.Fence{Term: 1, Number: 2}); l.HasWork() {
			l.work()
			break
		}
		if _, _, quiesced := l.TryQuiesce(0, everybody); !quiesced {
			l.Tick()
			l.work()
		}
	}
	if l.applied != began+1 {
		t.Errorf("it stands at %d: the second fence was not raised behind %d", l.applied, began)
	}
	for range l.changeHoldTicks {
		l.Tick()
		l.work()
	}
	if _, _, quiesced := l.TryQuiesce(0, everybody); !quiesced {
		t.Error("it never quiesces")
	}
}
