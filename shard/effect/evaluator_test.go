package effect

import (
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
)

// oneRecord is a Store in which every key exists. It counts writes.
type oneRecord struct{ writes int }

func (*oneRecord) Get([]byte) (*keys.Record, bool, error) {
	return &keys.Record{Version: 1}, false, nil
}
func (*oneRecord) Nodes([]byte, *keys.Record, []byte) collection.Nodes { return nil }

func (*oneRecord) AllowsBlindWrites([]byte) bool { return true }
func (*oneRecord) Version() uint64               { return 1 }
func (*oneRecord) Now() uint64                   { return 1 }
func (*oneRecord) Level() level.Level            { return level.Newest }
func (*oneRecord) Savepoint()                    {}
func (*oneRecord) Rollback() error               { return nil }

func (s *oneRecord) Write(Change) (uint64, error) {
	s.writes++
	return 2, nil
}

// Validation keeps these commands out of the log. The evaluator does not rely on it.
func TestUnknownCasesAreRefused(t *testing.T) {
	put := command.Command{Kind: command.Put}
	comparing := func(guards ...command.Guard) command.Command {
		c := command.Command{Kind: command.Txn, Number: int64(len(guards)) + 1}
		for _, guard := range guards {
			c.Writes = append(c.Writes, command.Command{Kind: command.Compare, Condition: command.Condition{Guard: guard}})
		}
		c.Writes = append(c.Writes, put, put)
		return c
	}
	for name, c := range map[string]command.Command{
		"no kind":                        {},
		"kind":                           {Kind: 200},
		"kind with a failing condition":  {Kind: 200, Condition: command.Condition{Guard: command.IfAbsent}},
		"condition":                      {Kind: command.Put, Condition: command.Condition{Guard: 7}},
		"lifetime":                       {Kind: command.Put, Expiry: command.Expiry{Lifetime: 7}},
		"restriction":                    {Kind: command.Expire, When: 77},
		"comparison":                     comparing(7),
		"comparison after a failing one": comparing(command.IfAbsent, 7),
		"comparison without a condition": comparing(command.Unguarded),
	} {
		var s oneRecord
		e := Evaluator{Store: &s}
		out, err := e.Apply(&c)
		if err != nil || out.Refusal != Unsupported || out.Applied || s.writes > 0 {
			t.Errorf("%s: %+v, %v, after %d writes", name, out, err, s.writes)
		}
	}
}

func TestAPlainPutDoesNotAllocate(t *testing.T) {
	e := Evaluator{Store: &oneRecord{}}
	allocations := testing.AllocsPerRun(10, func() {
		put := command.Command{Kind: command.Put}
		e.Apply(&put)
	})
	if allocations > 0 {
		t.Errorf("%v allocations", allocations)
	}
}
