package sim

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/kvnode/transport"
)

// plot is the story of a run. Chaos alone finds most bugs; the others lead
// straight to those that need several rare things in a row.
type plot struct {
	name  string
	begin func(w *World) // before the shards are formed
	act   func(w *World) // when they are
	chaos bool           // a plan of faults follows
}

// plot draws the story of a seed.
func (w *World) plot() plot {
	p := pick(w,
		plot{}, plot{}, plot{},
		plot{name: "slow heir", act: slowHeir}, plot{name: "slow heir", act: slowHeir}, plot{name: "slow heir", act: slowHeir},
		plot{name: "late round", act: lateRound},
		plot{name: "deposed reader", act: deposedReader},
		plot{name: "lost log", act: lostLog},
		plot{name: "last word", act: lastWord},
		plot{name: "slow clock", begin: unevenClocks, act: slowClock},
		plot{name: "stray clock", act: strayClock}, plot{name: "stray clock", act: strayClock},
		plot{name: "late request", act: lateRequest},
		plot{name: "left behind", act: leftBehind}, plot{name: "left behind", act: leftBehind},
		plot{name: "planned reboot", act: plannedReboot},
		plot{name: "used tail", act: usedTail},
		plot{name: "blackout", act: blackout},
		plot{name: "second vote", begin: awaitCandidates, act: secondVote},
	)
	if w.shape.moves {
		return w.movingPlot()
	}
	if w.perilous() {
		p = pick(w, plot{}, plot{}, plot{name: "darkness", act: darkness}, plot{name: "darkness", act: darkness},
			plot{name: "without leader", act: withoutLeader}, plot{name: "without later leader", act: withoutLaterLeader},
			plot{name: "without forerunner", act: withoutForerunner})
		p.chaos = p.act != nil && w.odds(0.3)
		if p.act != nil && !w.shape.early {
			return p
		}
	}
	if w.shape.tiny && w.shape.retain <= 4<<10 && w.odds(0.3) {
		p = plot{name: "chase", act: chase}
	}
	if w.shape.leases && w.odds(0.4) {
		p = pick(w, leasePlots()...)
	}
	if w.shape.sleepAfter > 0 && w.odds(0.2) {
		p = pick(w, sleepPlots()...)
	}
	if p.act == nil && !w.perilous() && w.releases.level < level.Newest {
		p = plot{name: "two releases", act: twoReleases}
	}
	switch {
	case p.act == nil, w.shape.early, w.shape.replicas != 3:
		return plot{name: "chaos", chaos: true}
	}
	p.chaos = w.odds(0.3)
	return p
}

// movingPlot is the story of a run in which replicas move.
func (w *World) movingPlot() plot {
	switch {
	case !w.perilous():
		return plot{name: "moves", act: startMoving, chaos: true}
	case w.odds(0.5):
		return plot{name: "moves and peril", act: startMoving, chaos: true}
	}
	return plot{name: "moves and darkness", act: func(w *World) { startMoving(w); darkness(w) }, chaos: w.odds(0.3)}
}

// gather calls all clients to one key.
func (w *World) gather() {
	for _, c := range w.clients {
		c.keen = true
	}
}

func (w *World) scatter() {
	for _, c := range w.clients {
		c.keen, c.stubborn = false, 0
	}
}

// theShard is the one that plots are about.
const theShard = ident.ShardID(1)

// cast names the leader of the shard and its two followers.
func (w *World) cast() (leader *node, followers []*node) {
	if !w.until(second, func() bool { return w.leader(theShard) != nil }) {
		return nil, nil
	}
	leader = w.leader(theShard)
	for _, m := range w.shape.members[theShard-1] {
		if n := w.nodes[m]; n != leader {
			followers = append(followers, n)
		}
	}
	return leader, followers
}

// grows waits until the shard's history has grown.
func (w *World) grows(by int, limit Time) {
	h := w.witness.history(theShard)
	end := len(h.effects) + by
	w.until(limit, func() bool { return len(h.effects) >= end })
}

// deposedReader cuts a leader off whose clock is slow, writes at its successor,
// and reads at the one that does not know yet.
func deposedReader(w *World) {
	w.pass(w.between(20*millisecond, 200*millisecond))
	leader, _ := w.cast()
	if leader == nil {
		return
	}
	w.gather()
	leader.slowTicks = w.between(5*millisecond, 30*millisecond)
	w.network.isolate(leader.id)
	if w.succeed(leader) {
		w.read(leader)
		w.pass(50 * millisecond)
	}
	w.network.heal()
	w.scatter()
}

// lateRound holds back what followers answer to a read round, deposes the
// leader without its knowledge, and delivers the answers while it asks again.
func lateRound(w *World) {
	w.pass(w.between(20*millisecond, 200*millisecond))
	leader, _ := w.cast()
	if leader == nil {
		return
	}
	net := w.network
	net.judge = func(l link, m *transport.Envelope) verdict {
		if m.Shard == theShard && l.to == leader.id && m.Message.Type == raftpb.MsgHeartbeatResp && len(m.Message.Context) > 0 {
			return keep
		}
		return carry
	}
	w.read(leader)
	w.until(200*millisecond, func() bool { return len(net.kept) > 0 })
	net.isolate(leader.id)
	leader.slowTicks = w.between(5*millisecond, 40*millisecond)
	if w.succeed(leader) {
		w.read(leader)
		// Into the same round, or after the leader has given that up.
		w.pass(w.between(5*millisecond, 150*millisecond))
		late := slices.Clone(net.kept)
		for range 20 {
			for _, p := range late {
				net.arrive(p)
			}
			w.pass(10 * millisecond)
		}
	}
	net.heal()
}

// succeed waits until another store leads the shard than the one given, which
// may not know it, and has acknowledged a write. It reports whether the former
// leader still believes in itself.
func (w *World) succeed(former *node) bool {
	w.until(400*millisecond, func() bool { return w.leader(theShard) != former })
	heir := w.leader(theShard)
	if heir == nil || heir == former {
		return false
	}
	c := newClient(w, 1000)
	c.stubborn = heir.id
	acknowledged := false
	c.do(&operation{shard: theShard, kind: put, key: "1/0"}, func(o *operation) { acknowledged = o.fate == answered })
	w.until(100*millisecond, func() bool { return acknowledged })
	return acknowledged && former.believes()
}

// read begins a read at a store, whether it leads or not.
func (w *World) read(n *node) {
	c := newClient(w, 1001)
	c.stubborn = n.id
	c.do(&operation{shard: theShard, kind: get, key: "1/0"}, func(*operation) {})
}

// believes reports whether the node's replica of the shard leads in its own view.
func (n *node) believes() bool {
	for _, r := range n.reports() {
		if ident.ShardID(r.Shard) == theShard {
			return r.Leader == r.Peer
		}
	}
	return false
}

// slowHeir kills a leader whose followers have committed more than they have
// applied, and reads at the heir before it has caught up.
func slowHeir(w *World) {
	w.pass(w.between(20*millisecond, 200*millisecond))
	leader, followers := w.cast()
	if leader == nil {
		return
	}
	w.gather()
	for _, n := range followers {
		n.stall(applierLoop, w.between(300*millisecond, 700*millisecond))
	}
	w.grows(5, w.between(20*millisecond, 100*millisecond))
	leader.crash()
	if w.until(400*millisecond, func() bool { return w.leader(theShard) != nil }) {
		w.readOften(w.leader(theShard), w.now+100*millisecond, nil)
	}
	leader.start()
	w.scatter()
}

// lostLog lets a follower acknowledge what it never applies, and takes its log
// and then the leader away. The other follower has heard nothing of it.
func lostLog(w *World) {
	w.pass(w.between(20*millisecond, 200*millisecond))
	leader, followers := w.cast()
	if leader == nil || !w.canSpare(followers[0]) {
		return
	}
	forgetful, ignorant := followers[0], followers[1]
	w.network.isolate(ignorant.id)
	forgetful.stall(applierLoop, second)
	w.grows(5, w.between(30*millisecond, 150*millisecond))
	forgetful.crash()
	forgetful.loseLog()
	leader.crash()
	w.network.heal()
	forgetful.start()
	w.pass(w.between(300*millisecond, 800*millisecond))
	if w.odds(0.5) {
		forgetful.crash() // before anybody could take it in
	}
	leader.start()
	forgetful.start()
}

// lateRequest takes a store's log twice. When the group has taken it in under
// its third name, what it asked under the second arrives once more.
func lateRequest(w *World) {
	w.pass(w.between(20*millisecond, 200*millisecond))
	leader, followers := w.cast()
	if leader == nil {
		return
	}
	victim := followers[0]
	var late []parcel
	for range 2 {
		if !w.canSpare(victim) {
			return
		}
		victim.crash()
		victim.loseLog()
		victim.start()
		w.network.judge = func(l link, m *transport.Envelope) verdict {
			if m.Join && len(late) < 10 {
				late = append(late, parcel{l, copied(*m)})
			}
			return carry
		}
		w.until(500*millisecond, func() bool { return w.isBack(victim) })
	}
	for _, p := range late {
		w.network.arrive(p)
		w.pass(w.between(millisecond, 2*tick))
	}
	w.network.heal()
}

// lastWord lets a follower die at the moment when it has acknowledged something,
// and then the leader, who believed it. The other follower has heard nothing.
func lastWord(w *World) {
	w.pass(w.between(20*millisecond, 200*millisecond))
	leader, followers := w.cast()
	if leader == nil {
		return
	}
	w.gather()
	mortal, ignorant := followers[0], followers[1]
	w.network.isolate(ignorant.id)
	w.grows(3, 100*millisecond)
	mortal.fuse = 1 + w.rng.IntN(4)
	w.until(200*millisecond, func() bool { return !mortal.up() })
	w.pass(w.between(5*millisecond, 20*millisecond))
	leader.crash()
	w.network.heal()
	mortal.start()
	w.pass(w.between(300*millisecond, 600*millisecond))
	leader.start()
	w.scatter()
}

// awaitCandidates holds all votes of the shard back, so that two of its
// members stand for one term.
func awaitCandidates(w *World) {
	_, _, voter := w.candidates()
	w.network.judge = func(l link, m *transport.Envelope) verdict {
		switch {
		case m.Shard != theShard:
		case m.Message.Type == raftpb.MsgVote:
			w.nodes[l.from-1].deaf = true // it stays a candidate
			return keep
		case m.Message.Reject && l.from != voter.id && l.to != voter.id:
			return lose // or one candidate would hear of the other's term
		}
		return carry
	}
}

// candidates are two members that stand, and one that votes. The first in the
// formation stands at once.
func (w *World) candidates() (first, second, voter *node) {
	m := w.shape.members[theShard-1]
	return w.nodes[m[0]], w.nodes[m[1]], w.nodes[m[2]]
}

// secondVote lets the voter elect the first candidate, restarts it in one way
// or another, and asks it for the same term on behalf of the second.
func secondVote(w *World) {
	first, second, voter := w.candidates()
	net := w.network
	asks := func(from *node) func(l link, m *raftpb.Message) bool {
		return func(l link, m *raftpb.Message) bool {
			return m.Type == raftpb.MsgVote && l == link{from.id, voter.id}
		}
	}
	w.pass(2 * tick) // all are awake now
	voter.deaf = true
	if !w.until(500*millisecond, func() bool { return net.keeps(asks(first)) && net.keeps(asks(second)) }) {
		w.say("the members do not stand for one term")
	}
	net.judge = func(l link, m *transport.Envelope) verdict {
		if m.Shard == theShard && (l.from == first.id || m.Message.Type != raftpb.MsgVoteResp) {
			return lose // nobody hears of the election
		}
		return carry
	}
	net.release(asks(first))
	h := w.witness.history(theShard)
	if w.until(100*millisecond, func() bool { return len(h.leaders) > 0 }) {
		if w.odds(0.5) {
			voter.stopNow(true)
		} else {
			voter.crash()
		}
		voter.deaf = false
		w.pass(w.between(millisecond, 20*millisecond))
		voter.start()
		w.pass(12*tick + 2*tick)
		net.release(asks(second))
		w.pass(50 * millisecond)
	}
	net.heal()
	for _, n := range w.nodes {
		n.deaf = false
	}
}
