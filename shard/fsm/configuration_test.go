package fsm

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// replicaID is the n-th replica ID of a store.
func replicaID(store, n int) uint64 {
	return uint64(ident.NewPeerID(ident.StoreID(store), 1, uint64(n)))
}

func under(term, number uint64) command.Fence { return command.Fence{Term: term, Number: number} }

func TestEveryReplicaRejectsTheSameChanges(t *testing.T) {
	conf := Configuration{
		Index: 40, Fence: command.Fence{Term: 5, Number: 3}, Departed: []ident.PeerID{ident.PeerID(replicaID(3, 2)), ident.PeerID(replicaID(9, 1))},
		ConfState: raftmsg.ConfState{Voters: []uint64{replicaID(1, 1), replicaID(2, 1), replicaID(3, 5)}},
	}
	add := func(peer uint64) []raftmsg.ConfChangeSingle {
		return []raftmsg.ConfChangeSingle{{Type: raftpb.ConfChangeAddNode, NodeID: peer}}
	}
	for _, c := range []struct {
		what    string
		plan    *Plan
		changes []raftmsg.ConfChangeSingle
		why     string
	}{
		{"a newcomer", &Plan{40, under(5, 4)}, add(replicaID(4, 1)), ""},
		{"the fence itself", &Plan{40, under(5, 3)}, add(replicaID(4, 1)), ""},
		{"a store that comes back", &Plan{40, under(5, 4)}, add(replicaID(9, 2)), ""},
		{"behind the fence", &Plan{40, under(5, 2)}, add(replicaID(4, 1)), "stale fence"},
		{"an earlier term", &Plan{40, under(4, 9)}, add(replicaID(4, 1)), "stale fence"},
		{"an earlier configuration", &Plan{39, under(5, 4)}, add(replicaID(4, 1)), "planned on configuration 39"},
		{"an ID that left", &Plan{40, under(5, 4)}, add(replicaID(9, 1)), "has left"},
		{"an ID older than one that left", &Plan{40, under(5, 4)}, add(replicaID(3, 1)), "has left"},
		{"a new ID, without a plan", nil, append(add(replicaID(2, 2)), raftmsg.ConfChangeSingle{Type: raftpb.ConfChangeRemoveNode, NodeID: replicaID(2, 1)}), ""},
		{"an ID that left, without a plan", nil, add(replicaID(3, 2)), "has left"},
		{"a second ID of a store", &Plan{40, under(5, 4)}, add(replicaID(2, 2)), "conflicts with replica"},
		{"an older ID in place of a newer", &Plan{40, under(5, 4)}, append(add(replicaID(3, 4)), raftmsg.ConfChangeSingle{
			Type: raftpb.ConfChangeRemoveNode, NodeID: replicaID(3, 5),
		}), "is older than"},
		{"it goes, and has gone already", &Plan{40, under(5, 4)}, []raftmsg.ConfChangeSingle{{Type: raftpb.ConfChangeRemoveNode, NodeID: replicaID(9, 1)}}, ""},
	} {
		t.Run(c.what, func(t *testing.T) {
			change := raftmsg.ConfChangeV2{Changes: c.changes}
			if c.plan != nil {
				change.Context = c.plan.Encode()
			}
			data := change.Marshal()
			_, err := conf.After(raftmsg.Entry{Type: raftpb.EntryConfChangeV2, Index: 50, Data: data}.Raft())
			var rejected *rejectedChange
			switch {
			case c.why == "" && err != nil:
				t.Error(err)
			case c.why != "" && (!errors.As(err, &rejected) || !strings.Contains(err.Error(), c.why)):
				t.Errorf("got %v, want it rejected: %s", err, c.why)
			}
		})
	}
}

// After any change, every former member counts as departed and the fence has not fallen.
func TestFormerMembersAreDeparted(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		conf := Configuration{Index: 1, ConfState: raftmsg.ConfState{Voters: []uint64{replicaID(1, 1), replicaID(2, 1), replicaID(3, 1)}}}
		ever := map[ident.PeerID]bool{}
		for index := uint64(2); index < 20; index++ {
			before := conf
			change := raftmsg.ConfChangeV2{}
			if !conf.Joint() {
				change = drawChange(t, &conf)
			}
			data := change.Marshal()
			next, err := conf.After(raftmsg.Entry{Type: raftpb.EntryConfChangeV2, Index: index, Data: data}.Raft())
			if err != nil {
				continue // rejected, or no voter would remain
			}
			conf = next.Conf
			for _, member := range before.Members() {
				ever[member] = true
			}
			for member := range ever {
				if stays := slices.Contains(conf.Members(), member); stays == conf.Left(member) {
					t.Fatalf("of %v it is said that it left: %v; the members are %v", member, conf.Left(member), conf.Members())
				}
			}
			if conf.Fence.Less(before.Fence) || len(conf.Departed) > 5 {
				t.Fatalf("the fence %v after %v, and the departed %v", conf.Fence, before.Fence, conf.Departed)
			}
		}
	})
}

func drawChange(t *rapid.T, conf *Configuration) raftmsg.ConfChangeV2 {
	change := raftmsg.ConfChangeV2{Context: Plan{conf.Index, under(1, rapid.Uint64Range(0, 50).Draw(t, "number"))}.Encode()}
	for range rapid.IntRange(1, 3).Draw(t, "changes") {
		change.Changes = append(change.Changes, raftmsg.ConfChangeSingle{
			Type: rapid.SampledFrom([]raftpb.ConfChangeType{
				raftpb.ConfChangeAddNode, raftpb.ConfChangeAddLearnerNode, raftpb.ConfChangeRemoveNode,
			}).Draw(t, "kind"),
			NodeID: replicaID(rapid.IntRange(1, 5).Draw(t, "store"), rapid.IntRange(1, 4).Draw(t, "name")),
		})
	}
	return change
}

func FuzzConfigurations(f *testing.F) {
	whole := (&Configuration{Index: 3, Fence: under(1, 2), Departed: []ident.PeerID{7}}).encode()
	f.Add(whole)
	f.Add(Plan{3, under(1, 2)}.Encode())
	f.Add([]byte{confFormat, 1, 1, 1, 255, 255, 255, 255, 15})
	f.Fuzz(func(t *testing.T, b []byte) {
		if p, err := parsePlan(b); err == nil {
			if again, err := parsePlan(p.Encode()); err != nil || again != p {
				t.Fatalf("%+v came back as %+v, %v", p, again, err)
			}
		}
		c, err := parseConfiguration(b)
		if err != nil {
			return
		}
		once := c.encode()
		again, err := parseConfiguration(once)
		if err != nil {
			t.Fatal(err)
		}
		if twice := again.encode(); !bytes.Equal(once, twice) {
			t.Fatalf("%x became %x", once, twice)
		}
	})
}

// A machine that applies its own removal mid-run skips the rest, and leaves those proposals to
// the replica.
func TestAMachineStopsAtItsRemoval(t *testing.T) {
	m, _ := emptyMachine(t)
	m.peer = ident.PeerID(replicaID(2, 1))
	m.conf = Configuration{Index: 1, ConfState: raftmsg.ConfState{Voters: []uint64{replicaID(1, 1), replicaID(2, 1)}}}
	change := raftmsg.ConfChangeV2{Changes: []raftmsg.ConfChangeSingle{{Type: raftpb.ConfChangeRemoveNode, NodeID: replicaID(2, 1)}}}
	data := change.Marshal()
	waits := []*Proposal{{}}
	run := Run{
		Entries: raftmsg.Entries{{Index: 2, Term: 1}, {Index: 3, Term: 1, Type: raftpb.EntryConfChangeV2, Data: data}, {Index: 4, Term: 1}}.Raft(),
		Bound:   []Bound{{Index: 4, Proposals: waits}},
	}
	if err := m.Apply(&run); err != nil {
		t.Fatal(err)
	}
	if at := m.State().Applied; at.Index != 3 || len(run.Bound) != 0 || len(run.Beyond) != 1 {
		t.Errorf("it stands at %v; %d bound, %d beyond", at, len(run.Bound), len(run.Beyond))
	}
	later := Run{Entries: raftmsg.Entries{{Index: 5, Term: 1}}.Raft()}
	if err := m.Apply(&later); err != nil || m.State().Applied.Index != 3 {
		t.Errorf("it goes on to %v: %v", m.State().Applied, err)
	}
}
