package fsm

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// harness is a machine over an engine, and what has not reached it yet.
type harness struct {
	t       rapid.TB
	engine  *mem.Engine
	view    engine.View
	machine *Machine
	batch   engine.Batch

	entry []*Proposal
	run   Run
	index uint64
	now   uint64 // the time of the next entry
	// historyID and coldStart are those of the next entry.
	historyID uint32
	coldStart bool
}

// emptySpace is a space of its own with nothing in it.
func emptySpace(t interface{ Fatal(args ...any) }) (*mem.Engine, engine.View) {
	e := mem.New(mem.Options{})
	space, err := e.CreateSpace()
	if err != nil {
		t.Fatal(err)
	}
	view, err := e.View(space)
	if err != nil {
		t.Fatal(err)
	}
	return e, view
}

func newHarness(t rapid.TB) *harness {
	e, view := emptySpace(t)
	state := State{Generation: 9, Applied: raftlog.Position{Index: 1, Term: 1}}
	return &harness{
		t: t, engine: e, view: view, machine: NewMachine(7, 0, view, state, Configuration{}), batch: e.NewBatch(), index: 1,
	}
}

// maybeCut ends the entry, the run, the batch, or none of them here.
func (h *harness) maybeCut(t *rapid.T) {
	cut := rapid.IntRange(0, 5).Draw(t, "cut")
	if cut >= 1 {
		h.endEntry()
		h.now += rapid.Uint64Range(0, 3).Draw(t, "passes")
	}
	if cut >= 2 {
		h.endRun()
	}
	if cut >= 3 {
		h.commit()
	}
}

func (h *harness) endEntry() {
	if len(h.entry) == 0 {
		return
	}
	h.index++
	header := command.Header{Proposer: 1, First: h.index, Time: h.now, Count: len(h.entry), HistoryID: h.historyID, ColdStart: h.coldStart}
	data := EncodeEntry(header, h.entry, 0)
	h.run.Entries = append(h.run.Entries, raftmsg.Entry{Index: h.index, Term: 1, Data: data}.Raft())
	h.run.Bound = append(h.run.Bound, Bound{Index: h.index, Proposals: h.entry})
	h.entry = nil
}

func (h *harness) endRun() {
	h.endEntry()
	if len(h.run.Entries) == 0 {
		return
	}
	if err := h.machine.Apply(&h.run); err != nil {
		h.t.Fatal(err)
	}
	h.run = Run{}
}

func (h *harness) commit() {
	h.endRun()
	held := 0
	for _, w := range h.machine.overlay.written {
		held += len(w.record.Value)
	}
	if held != h.machine.overlay.bytes {
		h.t.Fatalf("the batch holds %d bytes of values and counts %d", held, h.machine.overlay.bytes)
	}
	if err := h.machine.Flush(h.batch); err != nil {
		h.t.Fatal(err)
	}
	if err := h.engine.Commit(h.batch, false); err != nil {
		h.t.Fatal(err)
	}
	h.batch.Reset()
	h.machine.Committed()
}

// compare looks at all that the space holds: the records, and the index of those
// that expire.
func (h *harness) compare(model map[string]keys.Record) {
	records, index := map[string]keys.Record{}, map[string]uint64{}
	it, err := h.view.Iterate(nil, nil)
	if err != nil {
		h.t.Fatal(err)
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		switch keys.Prefix(it.Key()[0]) {
		case keys.Data:
			r, err := keys.ParseRecord(it.Value())
			if err != nil {
				h.t.Fatal(err)
			}
			r.Value = append([]byte(nil), r.Value...)
			records[string(keys.UserKey(it.Key()))] = r
		case keys.Expiry:
			expiry, key, version, err := keys.ParseExpiry(it.Key(), it.Value())
			if err != nil {
				h.t.Fatal(err)
			}
			index[fmt.Sprintf("%s until %d", key, expiry)] = version
		}
	}
	if len(records) != len(model) {
		h.t.Fatalf("%d keys, want %d", len(records), len(model))
	}
	for key, want := range model {
		r := records[key]
		if string(r.Value) != string(want.Value) || r.Version != want.Version || r.Expiry != want.Expiry {
			h.t.Fatalf("%q is %+v, want %+v", key, r, want)
		}
		if want.Expiry != 0 {
			name := fmt.Sprintf("%s until %d", key, want.Expiry)
			if index[name] != want.Version {
				h.t.Fatalf("the index has %v, and not %s", index, name)
			}
			delete(index, name)
		}
	}
	if len(index) > 0 {
		h.t.Fatalf("the index has %v too much", index)
	}
}

func TestAnEntryOfALaterVersionStopsTheMachine(t *testing.T) {
	for _, c := range []struct {
		what  string
		entry *raftpb.Entry
		want  string
	}{
		{"a later format", raftmsg.Entry{Index: 2, Term: 1, Data: []byte{command.Format + 1, 1}}.Raft(), "later version"},
		{"a change of members in the former form", raftmsg.Entry{Index: 2, Term: 1, Type: raftpb.EntryConfChange}.Raft(), "EntryConfChange"},
	} {
		t.Run(c.what, func(t *testing.T) {
			m, _ := emptyMachine(t)
			err := m.Apply(&Run{Entries: []*raftpb.Entry{c.entry}})
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Fatalf("got %v, want an error that says %q", err, c.want)
			}
		})
	}
}

// Every replica skips an undecodable entry and continues.
func TestADamagedEntryHasNoEffect(t *testing.T) {
	m, _ := emptyMachine(t)
	for i, data := range [][]byte{{0}, {command.Format}, {command.Format, 1, 1, 1, 3, 9}} {
		e := raftmsg.Entry{Index: uint64(i + 2), Term: 1, Data: data}.Raft()
		if err := m.Apply(&Run{Entries: []*raftpb.Entry{e}}); err != nil {
			t.Fatal(err)
		}
	}
	if s := m.State(); s.Applied.Index != 4 || s.Sequence != 0 {
		t.Fatalf("the machine stands at %+v", s)
	}
}

// A rebuild goes on from the machine's position, so that must not cover writes that were dropped (R45).
func TestAStoppedMachineStandsAtItsLastCommit(t *testing.T) {
	m, _ := emptyMachine(t)
	apply := func(index uint64) error {
		return m.Apply(&Run{Entries: raftmsg.Entries{{Index: index, Term: 1}}.Raft()})
	}
	if err := apply(2); err != nil {
		t.Fatal(err)
	}
	m.Committed()
	if err := apply(3); err != nil {
		t.Fatal(err)
	}
	damage := errors.New("a damaged block")
	m.Stop(damage)
	if got := m.State().Applied.Index; got != 2 {
		t.Errorf("the machine stands at entry %d, want 2", got)
	}
	if err := apply(3); !errors.Is(err, damage) {
		t.Errorf("a further entry gives %v, want the cause of the stop", err)
	}
}

func TestShardTimeNeverGoesBackwards(t *testing.T) {
	m, _ := emptyMachine(t)
	for i, now := range []uint64{500, 300} {
		h := command.Header{Proposer: ident.PeerID(1), First: uint64(i + 1), Time: now}
		e := raftmsg.Entry{Index: uint64(i + 2), Term: 1, Data: command.AppendHeader(nil, h)}.Raft()
		if err := m.Apply(&Run{Entries: []*raftpb.Entry{e}}); err != nil {
			t.Fatal(err)
		}
	}
	if got := m.State().Time; got != 500 {
		t.Fatalf("the shard's time is %d, want 500", got)
	}
}

func emptyMachine(t *testing.T) (*Machine, engine.Batch) {
	t.Helper()
	e, view := emptySpace(t)
	return NewMachine(7, 0, view, State{Generation: 1, Applied: raftlog.Position{Index: 1, Term: 1}}, Configuration{}), e.NewBatch()
}

func TestApplyingAPlainPutDoesNotAllocate(t *testing.T) {
	m, _ := emptyMachine(t)
	put := putProposal().Command
	allocations := testing.AllocsPerRun(10, func() {
		c := put
		if _, err := m.applyOnce(&c, 2); err != nil {
			t.Fatal(err)
		}
		m.Committed()
	})
	if allocations > 0 {
		t.Errorf("%v allocations", allocations)
	}
}
