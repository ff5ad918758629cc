package fsm

import (
	"bytes"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
)

func pieceHarness(t *testing.T) *harness {
	h := splitHarness(t)
	h.machine.state.Level, h.now = past.Large, 1000
	return h
}

// piecesOf cuts a transaction into three pieces.
func piecesOf(id uint64, parts ...command.Command) (pieces []command.Command) {
	data := command.BeginPieced(true)
	for i := range parts {
		data = parts[i].AppendTo(data)
	}
	for n := range 3 {
		piece := command.Piece{ID: id, Number: n, Last: n == 2, Data: data[n*len(data)/3 : (n+1)*len(data)/3]}
		pieces = append(pieces, piece.Command(parts[0].Key))
	}
	return pieces
}

func (h *harness) expectApplied(all ...command.Command) {
	h.t.Helper()
	for _, c := range all {
		if out := h.expect(0, c); !out.Applied || out.Else {
			h.t.Fatalf("command %d of kind %d has the outcome %+v", c.Number, c.Kind, out)
		}
	}
}

func (h *harness) expectPieces(want int) {
	h.t.Helper()
	h.commit()
	if got := h.count(keys.Pieces); got != want {
		h.t.Fatalf("%d pieces are stored, want %d", got, want)
	}
}

// Watches, deltas, standbys and quotas read only these records.
func TestPiecesStoreWhatOneTransactionStores(t *testing.T) {
	prefix := string(keyspace.Namespace{Name: "shop"}.Database(0).Prefix())
	parts := []command.Command{pushOf(prefix+"l", 100, 300), expiringPut(prefix+"s", 5000), pushOf(prefix+"l", 100, 10), pushOf(prefix+"l", 1, 10)}
	whole, pieced := pieceHarness(t), pieceHarness(t)
	for _, h := range []*harness{whole, pieced} {
		h.expectApplied(command.Command{Kind: command.Count, Number: 1 << 20}, command.Command{Kind: command.FeedSet, Number: 9000})
	}
	whole.expectApplied(largeTxnOf(parts...))
	whole.commit()
	pieced.expectApplied(piecesOf(1, parts...)...)
	pieced.expectPieces(0)
	for _, kind := range []keys.Prefix{keys.History, keys.Data, keys.Counts, keys.Nodes, keys.Expiry} {
		if whole.count(kind) == 0 || whole.count(kind) != pieced.count(kind) {
			t.Errorf("%c: %d records, and %d from pieces", kind, whole.count(kind), pieced.count(kind))
		}
		for _, key := range whole.keysUnder(kind) {
			want, _, _ := whole.view.Get(key)
			if got, _, _ := pieced.view.Get(key); !bytes.Equal(got, want) {
				t.Errorf("%q differs", key)
			}
		}
	}
}

func TestPiecesOutlastARestartAndASplitAndApplyOnce(t *testing.T) {
	h, pieces := pieceHarness(t), piecesOf(1, incrementOf("a"), incrementOf("a"))
	h.expectApplied(inSession(pieces[0], 1))
	h.restart()
	h.expectApplied(inSession(pieces[0], 1), inSession(pieces[1], 2))
	h.expectPieces(2)
	h.expectValue("a", "")

	side, _ := middle.childOf(keys.AppendData(nil, []byte("a")))
	children := h.copyChildren(func() {})
	h.childOn(children[1-side]).expectPieces(0)
	child := h.childOn(children[side])
	child.expectApplied(inSession(pieces[2], 3), inSession(pieces[2], 3))
	child.expectValue("a", "2")
	child.expectPieces(0)
}

func TestATransactionThatLacksAPieceWritesNothing(t *testing.T) {
	h := pieceHarness(t)
	first, last := plainPut("{t}a"), plainPut("{t}c")
	h.expectApplied(command.Piece{Data: first.AppendTo(command.BeginPieced(true))}.Command(first.Key))
	if out := h.applyAlone(command.Piece{Number: 2, Last: true, Data: last.AppendTo(nil)}.Command(first.Key)); !out.Else {
		t.Errorf("safety violation: the outcome is %+v", out)
	}
	h.expectValue("{t}a", "")
}

func TestARefusedTransactionLeavesNoPiecesAndNoWrites(t *testing.T) {
	failing := plainPut("a")
	failing.Condition.Guard = command.IfAbsent
	for name, last := range map[string]command.Command{
		"another hash": plainPut("b"), "a read": readOf("a"), "a nested transaction": largeTxnOf(plainPut("a")), "a failed write": failing,
	} {
		h, pieces := pieceHarness(t), piecesOf(1, pushOf("a", 100, 300), pushOf("a", 100, 300), last)
		h.expectApplied(pieces[:2]...)
		out := h.applyAlone(pieces[2])
		h.expectPieces(0)
		if out.Applied || h.count(keys.Data)+h.count(keys.Nodes) > 0 {
			t.Errorf("%s: the outcome is %+v, with %d nodes", name, out, h.count(keys.Nodes))
		}
	}
}

func TestTheLastPieceWaitsForALock(t *testing.T) {
	h, pieces := pieceHarness(t), piecesOf(1, incrementOf("a"))
	h.expectApplied(prepareOf(1, incrementOf("a")), pieces[0], pieces[1])
	h.expect(effect.Locked, inSession(pieces[2], 1))
	h.expectApplied(finishOf(1, true), inSession(pieces[2], 1))
	h.expectValue("a", "2")
}

func TestAbandonedPiecesAreBoundedAndLapseInAnIdleShard(t *testing.T) {
	h := pieceHarness(t)
	for id := range uint64(maxUploads) {
		h.expectApplied(piecesOf(id, plainPut("a"))[0])
	}
	another := inSession(piecesOf(maxUploads, plainPut("a"))[0], 1)
	h.expect(effect.TxnsFull, another)
	h.restart()
	if c, err := h.due(); c != nil || err != nil || h.machine.NextDue() != h.now+uint64(uploadIdleMs.Get()) {
		t.Fatalf("%v is due now, and the next at %d: %v", c, h.machine.NextDue(), err)
	}
	h.now = h.machine.NextDue()
	tick, err := h.due()
	h.must(err)
	h.expectApplied(*tick)
	h.expectPieces(0)
	h.expectApplied(another)
}

func TestATransactionBuffersEachNodeOnce(t *testing.T) {
	h := pieceHarness(t)
	h.expectApplied(largeTxnOf(slices.Repeat([]command.Command{pushOf("a", 1, 50)}, 1000)...))
	if got := h.machine.trees.bytes; got > 2*1000*50 {
		t.Errorf("the batch holds %d bytes of nodes", got)
	}
}

// X39. A follower may not skip it, because its outcome goes into the session and decides whether the pieces stay.
func TestFollowersEvaluateAValidationInPieces(t *testing.T) {
	for _, locked := range []bool{false, true} {
		var stored [][]byte
		for _, leads := range []bool{true, false} {
			h := pieceHarness(t)
			unchanged := command.Condition{Guard: command.IfVersion, Version: h.expect(0, plainPut("a")).Version}
			pieces := piecesOf(1, command.Command{Kind: command.Compare, Key: []byte("a"), Condition: unchanged})
			h.expectApplied(pieces[:2]...)
			if locked {
				h.expectApplied(prepareOf(1, plainPut("a")))
			}
			h.entry = []*Proposal{{Command: inSession(pieces[2], 1)}}
			h.endEntry()
			if !leads {
				h.run.Bound = nil
			}
			h.commit()
			stored = append(stored, h.recordsUnder(keys.Session, keys.Pieces))
		}
		if len(stored[0]) == 0 || !bytes.Equal(stored[0], stored[1]) {
			t.Errorf("safety violation: with a lock (%v), the leader stores %q and a follower %q", locked, stored[0], stored[1])
		}
	}
}

func (h *harness) recordsUnder(kinds ...keys.Prefix) (joined []byte) {
	for _, kind := range kinds {
		for _, key := range h.keysUnder(kind) {
			value, _, _ := h.view.Get(key)
			joined = slices.Concat(joined, key, value)
		}
	}
	return joined
}
