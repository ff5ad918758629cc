package sim

import (
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/etcd"
)

// This file checks an etcd by the writes of its records, and by the checker's own count of recoveries:
//   - No revision is used twice, not even one that a recovery has lost.
//   - The first write of the head after a recovery jumps. Otherwise only a requested jump does, whatever revision a client has seen.
//     A skip keeps the era, and does not replace a jump.
//   - A put takes effect once, only if its comparison holds, and at the revision that its outcome names.
//   - The head reaches the revision of a Txn only after its whole deletion, even if that is divided.
//   - A lease outlives its latest answered renewal by its TTL.
//   - Trimming removes no value that a client may still read, and in the end all others.

func (x *etcdWorkload) home() ident.ShardID {
	return x.checker.home(targetShard, string(x.prefix.Head()))
}

// checkWrite checks a new write, before it is added to the history.
func (x *etcdWorkload) checkWrite(h *history, p *progress, e *effect) {
	e.recoveries = h.recoveries
	if h != x.checker.history(p.shard) {
		return // A recovery has replaced this generation, and no client will learn of the write.
	}
	key := []byte(e.key)
	at, isChange := x.prefix.PositionOf(key)
	lease, isLease := x.prefix.LeaseOf(key)
	switch {
	case x.prefix.IsHead(key):
		x.checkHead(h.newest(e.key), e)
		x.checkComplete(h, h.newest(e.key), e)
	case isChange && e.deleted:
		x.checkTrim(h, at)
	case isChange:
		x.checkChange(h, p, e)
	case isLease && e.deleted:
		x.checkLeaseEnd(lease, e.at)
		if !x.mayBeRevoked(lease) {
			x.counts.ExpiredLeases++
		}
	}
}

// decoded fails the run if a record is malformed.
func decoded[T any](x *etcdWorkload, e *effect, decode func([]byte) (T, error)) T {
	v, err := decode([]byte(e.value))
	if err != nil {
		x.fail("the record %q of the etcd: %v", e.key, err)
	}
	return v
}

func (x *etcdWorkload) checkHead(before, e *effect) {
	is := decoded(x, e, etcd.DecodeHead)
	if before.deleted { // A recovery may have lost a whole earlier etcd, with its creation.
		x.highest = is.Revision
		return
	}
	was := decoded(x, before, etcd.DecodeHead)
	skipped := is.Jumps != was.Jumps && is.Era == was.Era
	switch recovered, jumped := e.recoveries != before.recoveries, !skipped && (is.Jumps != was.Jumps || is.Revision > was.Revision+1); {
	case jumped != recovered && (recovered || !x.awaitsJump()):
		x.fail("the etcd goes from revision %d to %d, and its shard was recovered in between: %v", was.Revision, is.Revision, recovered)
	case jumped && is.Floor <= x.highest:
		x.fail("the etcd jumps to revision %d, and has had %d", is.Floor, x.highest)
	case skipped && is.Revision <= x.highest:
		x.fail("the etcd skips to revision %d, and has had %d", is.Revision, x.highest)
	case is.Revision < x.highest:
		x.fail("the etcd goes back from revision %d to %d", x.highest, is.Revision)
	case jumped:
		x.counts.Jumps++
	}
	x.highest = is.Revision
}

// checkComplete looks at the first revision that a new head makes visible.
func (x *etcdWorkload) checkComplete(h *history, before, e *effect) {
	if before.deleted {
		return
	}
	was, is := decoded(x, before, etcd.DecodeHead), decoded(x, e, etcd.DecodeHead)
	first := h.newest(string(x.prefix.Change(etcd.After(was.Revision))))
	if is.Revision == was.Revision || first.deleted {
		return
	}
	if was.Divided {
		x.counts.Divided++
	}
	c := decoded(x, first, etcd.DecodeChange)
	if !c.Exists() || len(x.putOf(&c).etcd.Txn.Then) == 1 {
		return
	}
	for _, key := range []string{"x1", "x2"} {
		if left := x.entry(h, []byte(key)); left.Exists() && left.At.Before(c.At) {
			x.fail("the etcd shows revision %d, which has not deleted %q", c.At.Revision, key)
		}
	}
}

func (x *etcdWorkload) putOf(c *etcd.Change) *operation {
	return x.checker.operations[x.attempts[putNumber(string(c.Value))]-1]
}

// awaitsJump reports whether a requested jump may take effect now.
func (x *etcdWorkload) awaitsJump() bool {
	return slices.ContainsFunc(x.checker.operations, func(o *operation) bool {
		return o.etcd != nil && o.etcd.Kind == etcd.Jump && o.outcome != refused && o.outcome != answered
	})
}

// checkChange precedes the writes of the key's entry and of the head.
func (x *etcdWorkload) checkChange(h *history, p *progress, e *effect) {
	c := decoded(x, e, etcd.DecodeChange)
	// Divided writes that a recovery has kept a part of are finished a second time, and then the etcd jumps.
	if c.At.Revision <= x.highest && c.At.Sub == 0 {
		x.fail("the etcd uses revision %d again", c.At.Revision)
	}
	if c.At.Sub == 0 {
		x.counts.Revisions++
	}
	if !c.Exists() {
		return
	}
	o, modified := x.putOf(&c), int64(0)
	if was := x.entry(h, c.Key); was.Exists() {
		modified = was.At.Revision
	}
	switch {
	case o.effect != 0:
		x.fail("%v took effect twice, at sequences %d and %d", o, o.effect, p.sequence)
	case o.outcome == refused:
		x.fail("%v was refused and took effect", o)
	case len(o.etcd.Txn.If) > 0 && o.etcd.Txn.If[0].Number != modified:
		x.fail("%v took effect on a key of revision %d, and demands %d", o, modified, o.etcd.Txn.If[0].Number)
	}
	o.effect, e.operation = p.sequence, o
}

func (x *etcdWorkload) entry(h *history, key []byte) etcd.Entry {
	if e := h.newest(string(x.prefix.Entry(key))); !e.deleted {
		return decoded(x, e, etcd.DecodeEntry)
	}
	return etcd.Entry{}
}

func (x *etcdWorkload) checkTrim(h *history, at etcd.Position) {
	x.counts.Trimmed++
	c := decoded(x, h.newest(string(x.prefix.Change(at))), etcd.DecodeChange)
	if latest := x.entry(h, c.Key); c.Exists() && latest.At == at {
		x.fail("trimming removes the present value of %q, at %v", c.Key, at)
	}
	// The step that trims has not written its head yet, but a floor must have outlived the grace period. A jump has none,
	// and the command that jumps may also trim.
	stored := h.newest(string(x.prefix.Head()))
	mayJump := stored.recoveries != h.recoveries || x.awaitsJump()
	if head := decoded(x, stored, etcd.DecodeHead); at.Revision >= head.Floor && !mayJump {
		x.fail("trimming removes the change at %v, and the floor is %d", at, head.Floor)
	}
}

// checkLeaseEnd is called when a lease ends, and when a renewal is answered, because either may come first.
func (x *etcdWorkload) checkLeaseEnd(id int64, ended Time) {
	began, renewed := x.renewed[id]
	if renewed && ended+Time(x.mostSkew-x.leastSkew+1)*millisecond < began+etcd.MinTTL*second && !x.mayBeRevoked(id) {
		x.fail("lease %d ends at %v, and an answered renewal began at %v", id, ended, began)
	}
}

func (x *etcdWorkload) mayBeRevoked(id int64) bool {
	return slices.ContainsFunc(x.checker.operations, func(o *operation) bool {
		return o.etcd != nil && o.etcd.Kind == etcd.Revoke && o.etcd.Lease == id && o.outcome != refused
	})
}

// checkAnswer checks an answered command or gate. The version in a command's response is that of the head.
func (x *etcdWorkload) checkAnswer(o *operation) {
	if o.etcd == nil {
		x.counts.Gates++
		return
	}
	got := o.answer.GetGeneric()
	out, err := etcd.DecodeOutcome(got.GetText())
	if err != nil || out.Refusal == etcd.Damaged || out.Refusal == etcd.Malformed {
		x.fail("%v gets %+v: %v", o, out, err)
		return
	}
	x.learn(o.etcd, &out)
	if out.Revision > x.seen.Revision {
		x.seen = etcd.Seen{Revision: out.Revision, Version: got.Version}
	}
	h, at := x.checker.history(o.shard), x.checker.sequence(o.shard, got.Version)
	if id := o.etcd.Lease; out.TTL != 0 {
		x.renewed[id] = max(x.renewed[id], o.began)
		if e := h.newest(string(x.prefix.Lease(id))); e.deleted && e.at > 0 { // without a time, a recovery has lost the grant
			x.checkLeaseEnd(id, e.at)
		}
	}
	head, k := h.at(at), h.key(o.key)
	switch {
	case at < o.floor:
		x.fail("%v shows the head of sequence %d, and sequence %d was shown before it began: stale", o, at, o.floor)
	case out.Refusal == etcd.NoHead:
	case head == nil || head.key != o.key || decoded(x, head, etcd.DecodeHead).Revision != out.Revision:
		x.fail("%v shows revision %d at sequence %d, and the history has %v there", o, out.Revision, at, head)
	case o.etcd.Kind == etcd.Jump && out.Refusal == 0 && (at <= o.floor || decoded(x, head, etcd.DecodeHead).Floor != out.Revision):
		x.fail("%v asks for a jump, and gets the head of sequence %d without one", o, at)
	case hasPut(o.etcd, &out) != (o.effect != 0):
		x.fail("%v gets %+v, and its put is at sequence %d", o, out, o.effect)
	case o.effect != 0 && decoded(x, h.at(o.effect), etcd.DecodeChange).At.Revision != revisionOf(&out):
		x.fail("%v gets revision %d, and its put has another", o, out.Revision)
	}
	k.shown = max(k.shown, at)
}

// leftover returns the first record that an idle etcd must get rid of, or "". Only the head, the skips, the progress, the present
// values and the events of the last revision may stay.
func (x *etcdWorkload) leftover() (first string) {
	h := x.checker.history(x.home())
	head := decoded(x, h.newest(string(x.prefix.Head())), etcd.DecodeHead)
	// The events of the horizon stay (E7). That is the last revision with changes, even if a cold start has skipped beyond it.
	keepsEvents := func(at etcd.Position) bool { return at.Revision == head.Revision || at.Revision == head.Horizon }
	start, end := x.prefix.Entries(etcd.Span{End: []byte{0}})
	for key := range h.keys {
		e := h.newest(key)
		if e.deleted || !isEtcdKey(key) || x.prefix.IsHead([]byte(key)) || key == string(x.prefix.Skips()) || key == string(x.prefix.Progress()) {
			continue
		}
		stays := false
		if at, isChange := x.prefix.PositionOf([]byte(key)); isChange {
			c := decoded(x, e, etcd.DecodeChange)
			stays = keepsEvents(at) || (c.Exists() && c.Lease == 0 && x.entry(h, c.Key).At == at)
		} else if string(start) <= key && key < string(end) {
			entry := decoded(x, e, etcd.DecodeEntry)
			stays = entry.Exists() || keepsEvents(entry.At)
		} else if strings.HasPrefix(key, string(x.prefix.Deleted(nil))) {
			stays = keepsEvents(decoded(x, e, etcd.DecodeEntry).At)
		}
		if !stays && (first == "" || key < first) {
			first = key
		}
	}
	return first
}
