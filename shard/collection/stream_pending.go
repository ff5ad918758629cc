package collection

import (
	"bytes"
	"iter"
	"strconv"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/internal/past"
)

// claimAttempts limits how many pending entries one XAUTOCLAIM examines. The limit is claimAttempts multiplied by the
// command's COUNT option.
const claimAttempts = 10

// The type "pending" describes a stream entry that a consumer has received, but has not yet acknowledged. The entry
// itself may already have been deleted from the stream.
type pending struct {
	id    StreamID
	owner []byte
	time  int64 // the time of the last delivery
	count int64 // the number of deliveries
}

func (g *group) pendingKey(id StreamID) []byte { return id.keyUnder(g.prefix(pendingTag)) }

func (g *group) pending(id StreamID) (p pending, found bool) {
	e, found := g.tree.Get(g.pendingKey(id))
	if !found {
		return p, false
	}
	return pendingOf(e), true
}

func pendingOf(e tree.Entry) pending {
	p := pending{id: streamIDOf(e.Key())}
	p.owner = cutNumbers(e.Value(), &p.time, &p.count)
	return p
}

// pendingIn yields the pending entries in r, which is a range of positions in the stream's B+tree. The tree lists
// each pending entry twice: under its group, and under its consumer. The range must lie within one of those lists.
func (g *group) pendingIn(r ranks) iter.Seq[pending] {
	return func(yield func(pending) bool) {
		for e := range g.ascend(r) {
			if e.Key()[0] == ownedTag {
				e, _ = g.tree.Get(g.pendingKey(streamIDOf(e.Key())))
			}
			if !yield(pendingOf(e)) {
				return
			}
		}
	}
}

// savePending stores a pending entry. It does not update the index of each consumer's pending entries, so use
// group.assign to change the owner.
func (g *group) savePending(p pending) {
	g.tree.Put(g.pendingKey(p.id), append(encodeNumbers(p.time, p.count), p.owner...))
}

// assign stores a pending entry for the consumer p.owner, and removes it from the consumer that had it before.
func (g *group) assign(p pending) {
	former, found := g.pending(p.id)
	g.savePending(p)
	if found && bytes.Equal(former.owner, p.owner) {
		return
	}
	if found {
		g.tree.Delete(p.id.keyUnder(g.ownedPrefix(former.owner)))
	}
	g.tree.Put(p.id.keyUnder(g.ownedPrefix(p.owner)), nil)
}

func (g *group) removePending(p pending) {
	g.tree.Delete(g.pendingKey(p.id))
	g.tree.Delete(p.id.keyUnder(g.ownedPrefix(p.owner)))
}

// since returns the age of a timestamp, in ms. Clocks can disagree, so a stored timestamp may lie in the future. Its
// age is then 0. But one from before a reset of the time (R86) counts as old, or its entry could not be claimed.
func (s stream) since(time int64) int64 {
	age := int64(s.now) - time
	if age < -MaxLeadMs && s.level >= past.Clocks {
		return -age
	}
	return max(0, age)
}

func groupAck(c *call, op *Op) error {
	g := stream{c}.group(op.Arg(0))
	if g == nil {
		c.reply.Int(0)
		return nil
	}
	ids, err := parseStreamIDs(op.Args[1:])
	if err != nil {
		return err
	}
	var acknowledged int64
	for _, id := range ids {
		if p, found := g.pending(id); found {
			g.removePending(p)
			acknowledged++
		}
	}
	g.reply.Int(acknowledged)
	return nil
}

func groupSummarizePending(g *group, _ *Op) error {
	all := g.under(g.prefix(pendingTag))
	g.reply.Begin(KindArray)
	defer g.reply.End()
	g.reply.Count(all.len())
	if all.len() == 0 {
		g.reply.Null()
		g.reply.Null()
		g.reply.NullArray()
		return nil
	}
	g.reply.Bulk(streamIDOf(g.tree.At(all.from).Key()).Text())
	g.reply.Bulk(streamIDOf(g.tree.At(all.to - 1).Key()).Text())
	g.reply.Begin(KindArray)
	defer g.reply.End()
	for e := range g.ascend(g.under(g.prefix(consumerTag))) {
		name := consumerOf(e).name
		if owned := g.under(g.ownedPrefix(name)).len(); owned > 0 {
			g.reply.Begin(KindArray)
			g.reply.Bulk(name)
			g.reply.Text(strconv.FormatUint(owned, 10))
			g.reply.End()
		}
	}
	return nil
}

func groupListPending(g *group, op *Op) error {
	prefix, left, minIdle := g.prefix(pendingTag), op.Int(4), op.Int(5)
	if len(op.Args) > 1 {
		prefix = g.ownedPrefix(op.Arg(1))
	}
	g.reply.Begin(KindArray)
	for p := range g.pendingIn(g.between(prefix, streamIDAt(op, 0), streamIDAt(op, 2))) {
		if left <= 0 {
			break
		}
		if g.since(p.time) < minIdle {
			continue
		}
		left--
		g.reply.Begin(KindArray)
		g.reply.Bulk(p.id.Text())
		g.reply.Bulk(p.owner)
		g.reply.Int(g.since(p.time))
		g.reply.Int(p.count)
		g.reply.End()
	}
	g.reply.End()
	return nil
}

// claimIDsAt is the index in Op.Ints at which an XCLAIM op lists the IDs of the stream entries to claim.
const claimIDsAt = 5

func validClaimOp(op *Op) error {
	if len(op.Ints) > claimIDsAt+2*maxReadEntries {
		return tooLarge(redislimit.Request, "XCLAIM has more than %d IDs, the maximum: claim fewer at once", maxReadEntries)
	}
	return checkGroupNames(op.Args[:2]...)
}

func groupClaim(g *group, op *Op) error {
	if last := streamIDAt(op, 3); g.delivered.less(last) {
		g.delivered = last
		g.save()
	}
	claimed := false
	g.reply.Begin(KindArray)
	for i := claimIDsAt; i+1 < len(op.Ints); i += 2 {
		id := streamIDAt(op, i)
		p, isPending := g.pending(id)
		e, exists := g.tree.Get(entryKey(id))
		switch {
		case isPending && !exists:
			g.removePending(p)
			continue
		case !isPending && exists && op.Has(XForce):
			p = pending{id: id, count: 1}
		case !isPending, g.since(p.time) < op.Int(0):
			continue
		}
		p = g.claim(p, op)
		p.time = g.claimTime(op)
		if count := op.Int(2); count >= 0 {
			p.count = count
		}
		g.assign(p)
		g.replyClaimed(e, op)
		claimed = true
	}
	g.reply.End()
	g.see(op.Arg(1), claimed)
	return nil
}

// claim returns a copy of a pending entry, updated for a delivery to the op's consumer.
func (g *group) claim(p pending, op *Op) pending {
	p.owner, p.time = op.Arg(1), int64(g.now)
	if !op.Has(XJustID) {
		p.count++
	}
	return p
}

// claimTime returns the delivery time that XClaim sets. A time that is negative or in the future is replaced by
// the present.
func (g *group) claimTime(op *Op) int64 {
	now, given := int64(g.now), op.Int(1)
	switch {
	case given < 0, given > now:
		return now
	case op.Has(XIdle):
		return now - given
	case op.Has(XDelivered):
		return given
	}
	return now
}

func (g *group) replyClaimed(e tree.Entry, op *Op) {
	if op.Has(XJustID) {
		g.reply.Bulk(streamIDOf(e.Key()).Text())
		return
	}
	g.replyEntry(e)
}

func groupAutoClaim(g *group, op *Op) error {
	claimed, deleted, cursor := g.autoClaim(op)
	g.see(op.Arg(1), len(claimed) > 0)
	g.reply.Begin(KindArray)
	g.reply.Bulk(cursor.Text())
	g.reply.Begin(KindArray)
	for _, id := range claimed {
		e, _ := g.tree.Get(entryKey(id))
		g.replyClaimed(e, op)
	}
	g.reply.End()
	g.reply.Begin(KindArray)
	for _, id := range deleted {
		g.reply.Bulk(id.Text())
	}
	g.reply.End()
	g.reply.End()
	return nil
}

// autoClaim claims the pending entries that have been idle long enough, and drops those that refer to a deleted stream
// entry. The returned cursor is the ID at which the next call should continue, or zero at the end.
func (g *group) autoClaim(op *Op) (claimed, deleted []StreamID, cursor StreamID) {
	count := min(max(1, op.Int(1)), maxReadEntries)
	attempts := min(count*claimAttempts, maxReadEntries)
	candidates := g.between(g.prefix(pendingTag), streamIDAt(op, 2), MaxStreamID()).first(attempts + 1)
	var room readRoom
	for i, id := range g.idsOf(candidates) {
		if int64(i) == attempts || int64(len(claimed)+len(deleted)) == count {
			return claimed, deleted, id
		}
		p, _ := g.pending(id)
		switch e, exists := g.tree.Get(entryKey(id)); {
		case !exists:
			g.removePending(p)
			deleted = append(deleted, id)
		case g.since(p.time) < op.Int(0):
		case !op.Has(XJustID) && !room.take(e.Size()):
			return claimed, deleted, id
		default:
			g.assign(g.claim(p, op))
			claimed = append(claimed, id)
		}
	}
	return claimed, deleted, StreamID{}
}
