package resp

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// This file divides a run that is not sent as one Txn (X28, X43). Each part is a batch of its own, which starts when
// the one before it has been answered, and may be divided again.

// executeHalves runs the first half of the batch's commands, and then the second.
func (b *batch) executeHalves(w *wire.Writer) {
	links := b.takeCommands()
	b.executeAll(w, links[:len(links)/2])
	b.executeAll(w, links[len(links)/2:])
}

// executeByShard ends a batch wherever the next command goes to another shard.
func (b *batch) executeByShard(w *wire.Writer) {
	b.order.byShard = true
	b.executeAll(w, b.takeCommands())
	b.order.byShard, b.order.leaderless = false, nil
}

// executeOneByOne runs the batch's commands one after another.
func (b *batch) executeOneByOne(w *wire.Writer) {
	links := b.takeCommands()
	for i, l := range links {
		if r := l.plan.requests; len(r) == 1 && !r[0].Write && b.clientIsGone(w) {
			r[0].Known = skippedRead
		}
		b.executeAll(w, links[i:i+1])
	}
}

// takeCommands empties a batch that has not started, and returns its commands.
func (b *batch) takeCommands() []link {
	links, refs := make([]link, len(b.calls)), b.refs
	for i, c := range b.calls {
		l := &links[i]
		l.call = c
		for _, r := range refs[:c.refs] {
			l.plan.requests = append(l.plan.requests, r.slot.KeyRequest)
			l.plan.group = r.slot.group
		}
		if l.plan.group != nil {
			l.plan.group.slots = nil
		}
		refs = refs[c.refs:]
	}
	b.clear()
	return links
}

func (b *batch) executeAll(w *wire.Writer, links []link) {
	for _, l := range links {
		if !b.addInOrder(l.plan, l.call) {
			b.executePart(w)
			b.addInOrder(l.plan, l.call)
		}
	}
	b.executePart(w)
}

// executePart first sends the replies of the earlier parts, because this one may wait long for its shard.
func (b *batch) executePart(w *wire.Writer) {
	b.flush()
	b.execute(w)
}

// noteLeaderless remembers the shard for which a command has waited in vain, while a run goes shard by shard.
func (o *totalOrder) noteLeaderless(refs []ref) {
	for _, r := range refs {
		if response := r.slot.response.Load(); response.GetError().GetReason() == kvpb.Reason_REASON_NO_QUORUM {
			if o.leaderless == nil {
				o.leaderless = map[ident.ShardID]*kvpb.Response{}
			}
			o.leaderless[ident.ShardID(response.GetError().Shard)] = response
		}
	}
}

// refusalOf returns the error for a command that must not be sent, or nil. After an unknown outcome that is every
// command. The rest of a run also does not wait again for a shard without a leader, which would take a whole timeout for
// each of its commands.
func (o *totalOrder) refusalOf(p *commandPlan) *kvpb.Response {
	if o.inDoubt && len(p.requests) > 0 {
		return notRun
	}
	if o.leaderless == nil {
		return nil
	}
	for i := range p.requests {
		if refusal := o.leaderless[o.shardOf(p.requests[i].Key)]; refusal != nil {
			return refusal
		}
	}
	return nil
}
