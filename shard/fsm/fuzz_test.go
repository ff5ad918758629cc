package fsm

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// FuzzRecords reads what a space may hold if its disk or a snapshot is damaged.
func FuzzRecords(f *testing.F) {
	f.Add(keys.AppendRecord(nil, keys.Record{Version: 7, Expiry: 1 << 40, Value: []byte("v")}), []byte("k"))
	f.Add(State{Generation: 2, Sequence: 9, Time: 5, LastLeader: LastLeader{Term: 3, Leader: 1}}.encode(), []byte("k"))
	f.Add(State{Level: level.Newest, MajoritySync: command.MajorityEnding}.encode(), []byte("k"))
	f.Add([]byte{1, 2, 3, 4, 5, 6, 7, 8}, keys.AppendExpiry(nil, 1<<40, []byte("key")))
	f.Fuzz(func(t *testing.T, b, key []byte) {
		if r, err := keys.ParseRecord(b); err == nil {
			again, err := keys.ParseRecord(keys.AppendRecord(nil, r))
			if err != nil || again.Version != r.Version || again.Expiry != r.Expiry || !bytes.Equal(again.Value, r.Value) {
				t.Fatalf("%+v came back as %+v, %v", r, again, err)
			}
		}
		if s, err := parseState(b); err == nil {
			if again, err := parseState(s.encode()); err != nil || again != s {
				t.Fatalf("%+v came back as %+v, %v", s, again, err)
			}
		}
		if expiry, user, _, err := keys.ParseExpiry(key, b); err == nil && !bytes.Equal(keys.AppendExpiry(nil, expiry, user)[1:], key[1:]) {
			t.Fatalf("%x is read as %d, %q", key, expiry, user)
		}
	})
}

// FuzzEntries applies arbitrary entries. The result must not depend on batching (R38).
func FuzzEntries(f *testing.F) {
	for _, c := range []command.Command{
		{Kind: command.Put, Key: []byte("k"), Value: []byte("1"), Expiry: command.Expiry{Lifetime: command.For, Ms: 5}},
		{Kind: command.Increment, Key: []byte("k"), Number: -3, Session: command.Session{Client: 1, Sequence: 1, FirstSent: 9}},
		{Kind: command.DeleteRange, Number: 5},
		{Kind: command.Batch, Atomic: true, Writes: []command.Command{{Kind: command.SetRange, Key: []byte("k"), Number: 9, Value: []byte("v")}}},
	} {
		entry := c.AppendTo(command.AppendHeader(nil, command.Header{Proposer: 1, First: 1, Time: 10, Count: 1}))
		f.Add(entry, entry)
	}
	f.Fuzz(func(t *testing.T, first, second []byte) {
		together, err1 := applyAll(t, false, first, second)
		apart, err2 := applyAll(t, true, first, second)
		if (err1 == nil) != (err2 == nil) || (err1 == nil && together != apart) {
			t.Fatalf("in one batch %s (%v)\nin two %s (%v)", together, err1, apart, err2)
		}
	})
}

// applyAll applies entries to an empty shard, each in a batch of its own if
// apart, and returns what it holds then.
func applyAll(t *testing.T, apart bool, entries ...[]byte) (string, error) {
	e, view := emptySpace(t)
	m := NewMachine(7, 0, view, State{Generation: 1, Applied: raftlog.Position{Index: 1, Term: 1}}, Configuration{})
	defer m.Close()
	b := e.NewBatch()
	defer b.Release()
	for i, data := range entries {
		run := Run{Entries: raftmsg.Entries{{Index: uint64(i) + 2, Term: 1, Data: data}}.Raft()}
		if err := m.Apply(&run); err != nil {
			return "", err
		}
		if !apart && i+1 < len(entries) {
			continue
		}
		if err := m.Flush(b); err != nil {
			t.Fatal(err)
		}
		if err := e.Commit(b, false); err != nil {
			t.Fatal(err)
		}
		b.Reset()
		m.Committed()
	}
	return dump(t, view), nil
}

// dump is all that a space holds.
func dump(t interface{ Fatal(args ...any) }, view engine.View) string {
	it, err := view.Iterate(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	var all strings.Builder
	for ok := it.First(); ok; ok = it.Next() {
		fmt.Fprintf(&all, "%x=%x ", it.Key(), it.Value())
	}
	return all.String()
}
