package fsm

import (
	"testing"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// Many small commands can each rewrite one large value. Without coalescing, every replica
// would write all versions at once, and again after each restart.
func TestManyChangesOfALargeValueAreWrittenOnce(t *testing.T) {
	const changes, large = 200, 1 << 20
	for name, c := range map[string]command.Command{
		"one by one": {Kind: command.SetRange, Key: []byte("k"), Number: large - 1, Value: []byte("v")},
		"in a batch": {Kind: command.Batch, Writes: []command.Command{
			{Kind: command.Append, Key: []byte("k"), Value: []byte("v")}, {Kind: command.Append, Key: []byte("k"), Value: []byte("v")},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			m, b := emptyMachine(t)
			data := command.AppendHeader(nil, command.Header{Proposer: 1, First: 1, Time: 1, Count: changes + 1})
			data = (&command.Command{Kind: command.SetRange, Key: []byte("k"), Number: large - 1, Value: []byte("v")}).AppendTo(data)
			for range changes {
				data = c.AppendTo(data)
			}
			run := Run{Entries: raftmsg.Entries{{Index: m.State().Applied.Index + 1, Term: 1, Data: data}}.Raft()}
			if err := m.Apply(&run); err != nil {
				t.Fatal(err)
			}
			if err := m.Flush(b); err != nil {
				t.Fatal(err)
			}
			if b.Size() > 2*large {
				t.Errorf("%d changes of a value of %d bytes write %d", changes, large, b.Size())
			}
		})
	}
}
