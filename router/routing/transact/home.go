package transact

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// The home takes no lock, so transactions that write a busy key do best to have it as their home (X67). But all tries
// of a write, on any router, must be decided by one shard (X10). So the *first home*, which follows from the request
// alone, decides where that is: its session keeps either the transaction's outcome or a forward, whichever comes first.

// forward is an attempt's request to move the home.
type forward struct {
	*Step
	from, to partition.Hash
}

// placeHome makes the home the first of the parts. It returns the forward that must succeed before that home may decide,
// or nil if none is needed. The forward has no Request yet.
func (t *Txn) placeHome(d *write.Division) *forward {
	if t.home != nil {
		t.moveHome(d, *t.home)
		return nil
	}
	if !t.takesTurns() || t.coordinator.lines.isEmpty() {
		return nil
	}
	first := d.Parts[0]
	to, found := t.coordinator.lines.busiest(needsOf(d), t.now)
	if !found || t.table.FindHash(to).Shard == first.Shard {
		return nil
	}
	t.moveHome(d, to)
	return &forward{Step: &Step{Pin: parts.PinOf(t.table.Shard(first.Shard)), Deadline: t.stepDeadline(), NoWait: true}, from: first.Hash, to: to}
}

// moveHome needs the hash of one of the transaction's keys.
func (t *Txn) moveHome(d *write.Division, to partition.Hash) {
	shard := t.table.FindHash(to).Shard
	at := slices.IndexFunc(d.Parts, func(p *write.Part) bool { return p.Shard == shard })
	d.Parts[0], d.Parts[at] = d.Parts[at], d.Parts[0]
	d.Parts[0].Hash = to
}

func (f *forward) send(t *Txn) {
	f.Request = write.Forward(t.coordinator.newAttempt(f.from, false, t.now), t.session, f.to)
	t.send(f.Step)
}

// awaitForward reports whether the attempt's home may decide. It ends the attempt if that will never be so.
func (a *attempt) awaitForward(t *Txn) bool {
	f := a.forward
	switch {
	case f == nil:
		return true
	case !f.ended:
		return false
	case !f.succeeded():
		a.abort(t, f.Step)
		return false
	}
	switch got := f.response.GetTxnDecide(); {
	case bytes.Equal(got.GetOutcome().GetId(), f.Request.GetTxnDecide().Attempt.Id):
		t.home = &f.to
	case !t.followForward(a.division, got):
		t.home = &f.from // The next attempt learns there what the session has instead.
	}
	a.forward = nil
	if *t.home != f.to {
		a.stage = finishing
	}
	return a.stage == preparing
}

// followForward reports whether the first home has answered with a forward, and then notes the new home. A forward to a
// hash that the transaction lacks belongs to another request with the same sequence, which Division.Response refuses.
func (t *Txn) followForward(d *write.Division, got *kvpb.TxnDecision) bool {
	to, ok := write.ForwardedTo(got)
	if !ok || !slices.ContainsFunc(needsOf(d), func(n need) bool { return n.hash == to }) {
		return false
	}
	t.home = &to
	return true
}
