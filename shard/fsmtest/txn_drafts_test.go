package fsmtest

import (
	"fmt"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

func editRequest(code collection.Code, at int, data []byte) *kvpb.Request {
	return opRequest(longKey, collection.Op{Code: code, Ints: []int64{int64(at)}, Args: [][]byte{data}})
}

func deleteRequest(key string) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Delete{Delete: &kvpb.DeleteRequest{Key: []byte(key)}}}
}

func patched(value []byte, at int, data []byte) []byte {
	result := make([]byte, max(len(value), at+len(data)))
	copy(result, value)
	copy(result[at:], data)
	return result
}

// editData has pages that are full, empty, and of a few bytes.
func editData(length int) []byte {
	data := longString(3, length)
	data[length/3+5000] = 1
	return data
}

// commitPieces applies a transaction, and returns the weight of its last entry and the highest of the others.
func (s *scene) commitPieces(ops ...*kvpb.Request) (last, others int) {
	s.t.Helper()
	for _, c := range inPieces(ops...) {
		s.must(c.Validate())
		if out := s.applyOpen(c, s.nowMs); !out.Applied || out.Else {
			s.t.Fatalf("piece %d has the outcome %+v", c.Number, out)
		}
		last, others = s.machine.Weight(), max(others, last)
		s.commit(false)
	}
	return last, others
}

// A piece has about 1,000 pages, each of which weighs 2 KiB.
const pieceWeight = 5 << 19

func TestTheLastEntryOfALargeEditWritesOnlyLeaves(t *testing.T) {
	const first, step = command.MaxValue + 1000, 1<<20 + 77
	s, data := newScene(t), editData(step)
	var want []byte
	for _, c := range []struct {
		name    string
		deletes bool
		code    collection.Code
		at      []int
	}{
		{"a new string", false, collection.SetRange, []int{first}},
		{"two appends", false, collection.Append, []int{first + step, first + 2*step}},
		{"an overwrite", false, collection.SetRange, []int{first + step/2}},
		{"a replacement", true, collection.ApplyPatches, []int{command.MaxValue, first}},
	} {
		var ops []*kvpb.Request
		if c.deletes {
			ops, want = append(ops, deleteRequest(longKey)), nil
		}
		for _, at := range c.at {
			ops, want = append(ops, editRequest(c.code, at, data)), patched(want, at, data)
		}
		if last, others := s.commitPieces(ops...); last > len(c.at)*step/8 || others > pieceWeight {
			t.Errorf("%s: the last entry weighs %d KiB, and another %d KiB", c.name, last>>10, others>>10)
		}
		s.expectString(longKey, want)
	}
	s.applyPieces(command.Command{Kind: command.Delete, Key: []byte(longKey)})
	s.expectNothingStored()
}

func TestTheLastEntryOfManyLargePutsWritesOnlyHeads(t *testing.T) {
	s := newScene(t)
	var puts, deletes []*kvpb.Request
	for i, length := range []int{collection.MinDraftBytes, 1 << 20, 1<<20 + 1, command.MaxValue} {
		key := fmt.Sprint(longKey, i)
		puts, deletes = append(puts, putRequest(key, longString(byte(i), length))), append(deletes, deleteRequest(key))
	}
	for _, ops := range [][]*kvpb.Request{puts, puts, deletes} {
		if last, others := s.commitPieces(ops...); last > 64<<10 || others > pieceWeight {
			t.Errorf("the last entry weighs %d KiB, and another %d KiB", last>>10, others>>10)
		}
		s.check()
		for _, op := range ops {
			if put := op.GetPut(); put != nil {
				s.expectString(string(put.Key), put.Value)
			}
		}
	}
	s.expectNothingStored()
}

func TestAShardThatKeepsValuesKeepsThoseOfALargeCommit(t *testing.T) {
	s, put := newScene(t), putRequest(longKey, longString(1, 1<<20))
	pieces := inPieces(put)
	s.applyPieces(pieces[:len(pieces)-1]...)
	s.applyPieces(command.Command{Kind: command.FeedKeepValues, Number: 1})
	if out := s.apply(pieces[len(pieces)-1]); !out.Else {
		t.Errorf("safety violation: a value that cannot be kept has the outcome %+v", out)
	}
	s.commitPieces(put)
	if kept := s.machine.History().Values; kept.Bytes() < 1<<20 {
		t.Errorf("safety violation: %d bytes are kept", kept.Bytes())
	}
}

func TestALargeEditAppliesToWhatItsKeyHoldsAtTheLastPiece(t *testing.T) {
	const at = command.MaxValue - 300
	data, far := editData(1<<20+5000), []byte("far")
	for name, c := range map[string]struct {
		meanwhile []*kvpb.Request
		holds     []byte
	}{
		"another edit":   {[]*kvpb.Request{editRequest(collection.SetRange, at-1, far)}, patched(patched(nil, 6<<20, far), at-1, far)},
		"a short string": {[]*kvpb.Request{putRequest(longKey, far)}, far},
		"another bitmap": {[]*kvpb.Request{deleteRequest(longKey), editRequest(collection.SetRange, 7<<20, far)}, patched(nil, 7<<20, far)},
	} {
		t.Run(name, func(t *testing.T) {
			s, pieces := newScene(t), inPieces(editRequest(collection.SetRange, at, data))
			s.do(editRequest(collection.SetRange, 6<<20, far))
			s.applyPieces(pieces[:2]...)
			s.expectString(longKey, patched(nil, 6<<20, far))
			for _, r := range c.meanwhile {
				s.do(r)
			}
			s.applyPieces(pieces[2:]...)
			s.expectString(longKey, patched(c.holds, at, data))
			s.do(deleteRequest(longKey))
			s.expectNothingStored()
		})
	}
}

func TestFailedEditsLeaveTheirBitmapAndItsGarbageAsTheyWere(t *testing.T) {
	s, data := newScene(t), editData(collection.MinDraftBytes)
	edit, other := editRequest(collection.SetRange, command.MaxValue, data), editRequest(collection.SetRange, command.MaxValue+9, data)
	s.commitPieces(edit)
	s.commitPieces(edit) // The pages that it replaces are garbage of the newest version.
	failing := putRequest(otherLongKey, nil)
	failing.GetPut().Condition = &kvpb.Condition{Is: &kvpb.Condition_Present{Present: true}}
	rolledBack, lapsing := inPieces(other, other, failing), inPieces(other)
	for _, c := range slices.Concat(rolledBack, lapsing[:len(lapsing)-1]) {
		s.apply(c)
	}
	s.Apply(command.Command{Kind: command.Tick}, s.nowMs+60_000)
	s.Reclaim()
	s.expectString(longKey, patched(nil, command.MaxValue, data))
	s.do(deleteRequest(longKey))
	s.expectNothingStored()
}

func TestDraftsSurviveRestartsAndASplit(t *testing.T) {
	data := editData(1<<20 + 5000)
	want := patched(patched(nil, 5<<20, data), 5<<20+len(data), data)
	pieces := inPieces(putRequest(otherLongKey, data), editRequest(collection.SetRange, 5<<20, data), editRequest(collection.Append, 5<<20+len(data), data))
	leader, follower := newScene(t), newScene(t)
	follower.cache = fsm.NewCache(1 << 20)
	for i, c := range pieces[:len(pieces)-2] {
		leader.Apply(c, leader.nowMs)
		follower.applyOpen(c, leader.nowMs)
		if i%2 == 1 {
			follower.commit(true)
		}
	}
	follower.commit(false)
	if !slices.Equal(leader.space(), follower.space()) || len(leader.stored(keys.Data)) > 0 {
		t.Error("safety violation: the replicas differ, or have a key before the last piece")
	}
	hash, owner, other := partition.Of([]byte(longKey)), newScene(t), newScene(t)
	owner.Shard, other.Shard = leader.child(2, partition.Range{First: hash, Last: hash}), leader.child(3, partition.Range{Last: hash - 1})
	owner.applyPieces(pieces[len(pieces)-2:]...)
	owner.expectString(longKey, want)
	owner.expectString(otherLongKey, data)
	other.expectNothingStored()
}

func TestAnEditIsTheSameWithoutItsDraftAndStartsAgainWithHalfOfIt(t *testing.T) {
	s, data := newScene(t), editData(1<<20+5000)
	pieces := inPieces(editRequest(collection.SetRange, 5<<20, data))
	pieces[1].ClearDraft()
	s.applyPieces(pieces[:2]...)
	if out := s.apply(pieces[2]); !out.Else {
		t.Errorf("safety violation: the outcome is %+v", out)
	}
	s.expectNothingStored()
	pieces[2].ClearDraft()
	s.applyPieces(pieces...)
	s.expectString(longKey, patched(nil, 5<<20, data))
}
