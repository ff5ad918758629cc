package transact

import (
	"bytes"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// turn is the state of a transaction that waits in order for its keys (X66).
type turn struct {
	place place
	// entered is set while the transaction is in a line, and "queued" while it also waits there.
	entered, queued bool
	// lastAt is when the transaction gives up waiting. An attempt that began later would risk an unknown outcome.
	lastAt time.Time
	// holder is the ID of the attempt whose lock the transaction has last met.
	holder []byte
	// lockedKey, unless nil, is the key whose release the transaction must await before its next attempt.
	lockedKey []byte
}

// takesTurns reports whether the transaction waits in lines. A caller that limits the aborts has queues of its own, and
// a transaction that locks ranges or very many keys would hold up too many others.
func (t *Txn) takesTurns() bool {
	return t.call.Wake != nil && t.call.MaxAborts == 0 && !t.hasRanges && !t.wideParts
}

// needsOf lists what the parts do with each of their keys.
func needsOf(d *write.Division) (needs []need) {
	for i, p := range d.Parts {
		written := writesLocked
		if i == 0 {
			written = writesAtHome
		}
		txn := p.Message.Txn
		for _, c := range txn.Compare {
			if c.Range == nil {
				needs = append(needs, need{partition.Of(c.Key), reads})
			}
		}
		for _, op := range slices.Concat(txn.ThenOps, txn.ElseOps) {
			if get := op.GetGet(); get != nil {
				needs = append(needs, need{partition.Of(get.Key), reads})
			} else {
				needs = append(needs, need{partition.Of(write.Of(op.GetWrite()).Key), written})
			}
		}
	}
	return needs
}

// takeTurn reports whether the attempt may begin. Otherwise the transaction pauses, or has failed.
func (t *Txn) takeTurn(d *write.Division) bool {
	lines, turn := &t.coordinator.lines, &t.turn
	if turn.lastAt.IsZero() {
		turn.lastAt = t.call.Deadline.Add(-t.call.Deadline.Sub(t.now) / lastShare)
		turn.place.beganUs, turn.place.wake = t.beganUs, t.call.Wake
	}
	if !t.takesTurns() || lines.isEmpty() {
		return true
	}
	if turn.entered && !t.now.Before(turn.lastAt) {
		t.expire()
		return false
	}
	waitsIn, wake := lines.enter(&turn.place, needsOf(d), t.now)
	t.work.Wake = append(t.work.Wake, wake...)
	turn.entered, turn.queued = len(turn.place.lines) > 0, waitsIn != nil
	if turn.queued {
		t.result.Conflict = new(waitsIn.hash)
		t.lastErr = kvpb.Detail(kvpb.Reason_REASON_BUSY,
			"the transaction waited behind earlier ones that use its keys; nothing was written: try again, or give keys that change together one {tag}")
		t.lastErr.Shard = uint64(t.table.FindHash(waitsIn.hash).Shard)
		t.resumeAt = t.now.Add(min(lines.longestTurn, turn.lastAt.Sub(t.now))) // An overlong turn causes no call of Wake.
		return false
	}
	if turn.entered {
		for _, p := range d.Parts {
			p.Message.BeganUs, p.Message.InLine = t.beganUs, true
		}
	}
	return true
}

// isPaused reports whether the next phase must wait for resumeAt.
func (t *Txn) isPaused() bool {
	if t.turn.queued && !t.turn.place.waits.Load() {
		t.turn.queued, t.resumeAt = false, time.Time{}
	}
	return t.now.Before(t.resumeAt) && !t.canceled
}

// leaveLines lets the next transactions go. The transaction keeps its age, in case it comes back.
func (t *Txn) leaveLines() {
	if t.turn.entered {
		t.turn.entered, t.turn.queued = false, false
		t.work.Wake = append(t.work.Wake, t.coordinator.lines.leave(&t.turn.place, t.now)...)
	}
}

// lineUp prepares the next attempt of a transaction that a young lock has aborted.
func (t *Txn) lineUp(lock *kvpb.TxnLock, why *kvpb.ErrorDetail) {
	t.coordinator.lines.open(partition.Hash(lock.Hash), lock.HomesMove, t.now)
	holder := lock.GetAttempt().GetId()
	// A read does not wait for a shared lock, nor for another router's transaction that goes first but has no lock yet.
	if len(holder) == 0 || len(lock.Key) == 0 || bytes.Equal(holder, t.turn.holder) {
		t.pause(why)
	}
	t.lastErr, t.turn.holder, t.turn.lockedKey = why, holder, lock.Key
}

// lockWait is the phase in which a transaction that holds no lock waits for that of another. It reads the key, which
// the shard answers at the release (X6).
type lockWait struct{ step *Step }

func (t *Txn) beginLockWait() phase {
	key := t.turn.lockedKey
	t.turn.lockedKey = nil
	read := &kvpb.Request{Call: &kvpb.Request_Fetch{Fetch: &kvpb.FetchRequest{Keys: [][]byte{key}, OmitValues: true, Unconfirmed: true}}}
	return lockWait{t.send(&Step{Request: read, Pin: parts.PinOf(t.table.Find(key)), Deadline: t.stepDeadline(), NoWait: true})}
}

func (w lockWait) advance(t *Txn) bool {
	t.noteLock(w.step.err.GetLock())
	return w.step.ended
}
