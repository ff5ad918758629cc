package fsmtest

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
)

var countFields = collection.Op{Code: collection.HLen}

// expiringHash returns the ops that create one lasting field, and n that expire after 10 ms.
func expiringHash(n int) (set, expire collection.Op) {
	set = collection.Op{Code: collection.HSet, Args: [][]byte{[]byte("lasting"), nil}}
	expire = collection.Op{Code: collection.HExpire, Ints: []int64{10}}
	for i := range n {
		name := fmt.Appendf(nil, "%0100d", i)
		set.Args, expire.Args = append(set.Args, name, name), append(expire.Args, name)
	}
	return set, expire
}

func sceneWithExpiredFields(t *testing.T, n int) *scene {
	s := newScene(t)
	set, expire := expiringHash(n)
	s.run("h", set)
	s.run("h", expire)
	s.nowMs += 10
	return s
}

// C29.
func TestACommandIsBusyUntilAllExpiredFieldsAreReaped(t *testing.T) {
	s, tries := sceneWithExpiredFields(t, 10_000), 1
	increment := opCommand("h", collection.Op{Code: collection.HIncrBy, Ints: []int64{1}, Args: [][]byte{[]byte("n")}})
	for ; s.Apply(increment, s.nowMs).Refusal == effect.EntryBudgetExceeded && tries < 100; tries++ {
	}
	if got := s.run("h", countFields).Int; got != 2 || tries < 2 || len(s.stored(keys.Expiry)) != 0 {
		t.Errorf("%d fields after %d tries, and the index has %q", got, tries, s.stored(keys.Expiry))
	}
}

func comparisonOf(key string, version uint64) command.Command {
	return command.Command{Kind: command.Txn, Number: 1, Writes: []command.Command{
		{Kind: command.Compare, Key: []byte(key), Condition: command.Condition{Guard: command.IfVersion, Version: version}},
	}}
}

func TestAVersionHoldsUntilAClientHasSeenAFieldExpire(t *testing.T) {
	s := sceneWithExpiredFields(t, 1)
	read := s.record([]byte("h")).Version
	holds := func() bool {
		out := s.apply(comparisonOf("h", read))
		return out.Applied && !out.Else
	}
	if !holds() {
		t.Error("the version has changed before any read")
	}
	if got := s.run("h", countFields).Int; got != 1 || holds() {
		t.Errorf("a read has seen %d fields, and the version holds: %v", got, holds())
	}
}

// The holder of a shared lock relies on the version, which a reader would change by its Reap.
func TestNoFieldIsReapedUnderASharedLock(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		s := sceneWithExpiredFields(t, 1)
		version, attempt := s.record([]byte("h")).Version, command.Attempt{ID: command.TxnID{1}}
		prepare, read := comparisonOf("h", version), opCommand("h", countFields)
		prepare.Kind, prepare.Step = command.TxnPrepare, &command.Step{Attempt: attempt}
		read.Kind = command.CollectionRead
		if out := s.Apply(prepare, s.nowMs-1); !out.Applied || out.Else {
			t.Fatalf("the prepare has the outcome %+v", out)
		}
		s.commit(restarts)
		for _, c := range []command.Command{
			{Kind: command.Txn, Number: 1, Writes: []command.Command{read}},
			{Kind: command.Batch, Writes: []command.Command{fsm.Reap([]byte("h"), version)}},
		} {
			if out := s.apply(c); out.Refusal != effect.Locked || s.record([]byte("h")).Version != version {
				t.Errorf("a command of kind %d has the outcome %+v", c.Kind, out)
			}
		}
		s.apply(command.Command{Kind: command.TxnFinish, Step: &command.Step{Attempt: attempt, Commit: true}})
		if due, err := s.machine.Due(s.nowMs, 1); due.Commands == nil {
			t.Errorf("nothing is due after the lock: %v", err)
		}
	}
}

func TestNoFieldExpiresBelowItsLevel(t *testing.T) {
	s := NewStore(Options{Level: past.FieldExpiry - 1})
	set, expire := expiringHash(1)
	piece := collection.Piece{Type: collection.Hash, Last: true, Elements: []collection.Element{{[]byte("f"), nil, []byte("9000000000000")}}}
	for _, op := range []collection.Op{set, expire, collection.LoadOp(collection.AppendPiece(nil, &piece))} {
		s.Do(opRequest("h", op))
	}
	if writes := s.WritesOf("h"); writes != 1 {
		t.Errorf("the hash was written %d times", writes)
	}
}
