package sim

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/metapb"
)

// Campaigns reach these situations about once in ten thousand seeds, and a seed that does so stops
// with the next change of a store. So a script leads the first seed of a fitting shape there, and
// the test fails if it does not arrive.
func TestSeedsOfRareSituations(t *testing.T) {
	for _, c := range []struct {
		situation string
		fits      func(s *shape) bool
		reach     func(w *World) bool
	}{
		{"the only candidate has a shorter log than its voter", func(s *shape) bool { return s.moves && s.quorumLoss }, candidateWithShorterLog},
		{"a skewed leader looks for a successor at each quorum check", func(s *shape) bool { return !s.moves }, successorSoughtAtQuorumChecks},
		{"a store stops while committed entries wait for its vote's record", func(s *shape) bool { return !s.moves }, stopBeforeTheVoteIsRecorded},
		{"a store stops while committed entries wait for its applier", func(s *shape) bool { return !s.moves }, stopWithAStalledApplier},
		{"a machine reboots before its replica has applied its admission", func(s *shape) bool { return !s.moves && !s.disk }, rebootWhileRejoining},
	} {
		t.Run(c.situation, func(t *testing.T) {
			w := newWorld(1, memoryDir(t), nil)
			for !c.fits(&w.shape) || w.shape.replicas != 3 || w.shape.early || w.shape.tinyLog || w.shape.lazy {
				w = newWorld(w.seed+1, memoryDir(t), nil)
			}
			defer w.stop()
			w.shape.speedUp()
			reached := false
			w.runPhases(scenario{act: func(w *World) { reached = c.reach(w) }})
			if w.failure != "" || !reached {
				t.Errorf("seed %d: reached is %v; %s", w.seed, reached, w.failure)
			}
		})
	}
}

// candidateWithShorterLog adds a fourth voter, and then loses two logs. One survivor has applied the
// change, and lacks a majority of four. The other has the change as its last entry. It could win
// among three, but is refused for its shorter log. Only a recovery helps (R18).
func candidateWithShorterLog(w *World) bool {
	w.focusClients()
	w.advance(300 * millisecond)
	_, followers := w.roles()
	candidate, voter := followers[0], followers[1]
	var change uint64 // its index
	w.network.filter = func(l link, m *transport.Envelope) verdict {
		if m.Shard != targetShard || l.to != candidate.id {
			return deliver
		}
		if change != 0 {
			return drop
		}
		if i := slices.IndexFunc(m.Message.Entries, func(e *raftpb.Entry) bool { return e.GetType() != raftpb.EntryNormal }); i >= 0 {
			change, m.Message.Entries = m.Message.Entries[i].GetIndex(), m.Message.Entries[:i+1]
		}
		return deliver
	}
	startMoving(w)
	applied := w.until(settleTimeout, func() bool {
		if plan := w.pd.newest().moves[targetShard]; plan != nil {
			plan.learner, plan.twoSteps, plan.cancel = false, true, false
		}
		return change != 0 && voter.reached(targetShard).conf.Index == change
	})
	w.pd.newest().idle = true
	if !applied || !w.until(second, func() bool { return voter.reached(targetShard).index > change }) {
		return false
	}
	for _, n := range w.nodes {
		if n != candidate && n != voter {
			n.crash()
			n.loseLog()
			n.start()
		}
	}
	w.pd.newest().idle = false
	rejected := false
	w.network.filter = func(l link, m *transport.Envelope) verdict {
		isRejection := m.Shard == targetShard && m.Message.Type == raftpb.MsgPreVoteResp && m.Message.Reject
		rejected = rejected || (isRejection && l == link{voter.id, candidate.id})
		return deliver
	}
	w.advance(400 * millisecond)
	own := candidate.reportOf(targetShard)
	return rejected && own.GetConfInLog() == change && own.GetConfIndex() < change && len(voter.reportOf(targetShard).GetPeers()) == 4
}

// successorSoughtAtQuorumChecks lets a store with a skewed clock lead, and hides its followers from it
// for a tick after its election and after each quorum check. It must still transfer its leadership (R34a).
func successorSoughtAtQuorumChecks(w *World) bool {
	w.advance(100 * millisecond)
	stray, _ := w.roles()
	sane := w.mostSkew
	stray.setClock(5000)
	stray.crash()
	electedAt, hidden := 0, 0
	w.network.filter = func(l link, m *transport.Envelope) verdict {
		switch kind := m.Message.Type; {
		case m.Shard != targetShard:
		case electedAt == 0 && l.from != stray.id && kind == raftpb.MsgPreVote:
			return drop
		case electedAt == 0 && l.from == stray.id && kind == raftpb.MsgApp:
			electedAt = stray.ticks
		case electedAt != 0 && l.to == stray.id && (stray.ticks-electedAt+1)%electionTicks <= 2 && (kind == raftpb.MsgAppResp || kind == raftpb.MsgHeartbeatResp):
			hidden++
			return drop
		}
		return deliver
	}
	stray.start()
	if !w.until(3*second, func() bool { return electedAt != 0 }) {
		return false
	}
	w.mustYield(stray, sane)
	return hidden > 0
}

// stopBeforeTheVoteIsRecorded stops a follower that could not apply committed entries, because it
// could not record its vote. It forgets the commit index, which is allowed (R29).
func stopBeforeTheVoteIsRecorded(w *World) bool {
	before, after := restartBehindCommit(w, recorderLoop)
	return after < before
}

// stopWithAStalledApplier stops a follower whose committed entries are queued. The stop applies them (R9).
func stopWithAStalledApplier(w *World) bool {
	before, after := restartBehindCommit(w, applierLoop)
	return after == before && before > 0
}

// rebootWhileRejoining lets the leader admit a follower's new ID, and hides from the follower that the change is
// committed. The follower is a voter, so a clean stop and a reboot must keep its log and its ID (R9).
func rebootWhileRejoining(w *World) bool {
	w.advance(100 * millisecond)
	leader, followers := w.roles()
	follower := followers[0]
	w.network.filter = func(l link, e *transport.Envelope) verdict {
		if e.Shard == targetShard && l.to == follower.id {
			e.Message.Commit = 0
		}
		return deliver
	}
	follower.crash()
	follower.loseLog()
	follower.start()
	renamed := follower.reportOf(targetShard).GetPeer()
	admitted := w.until(3*second, func() bool {
		peers := leader.reportOf(targetShard).GetPeers()
		return len(peers) == 3 && slices.ContainsFunc(peers, func(p *metapb.Peer) bool { return p.Id == renamed })
	})
	if !admitted || !slices.Contains(follower.rejoining(), ident.PeerID(renamed)) {
		return false
	}
	follower.stopNow(true)
	follower.lost = false // the earlier loss does not excuse another new ID
	follower.start()
	follower.lost = true
	return true
}

// restartBehindCommit pauses a loop of a follower, and lets it learn that a new leader's entries are
// committed, from a message that gets no frame. It returns the commit index before and after a
// clean restart, or zeros if the follower has learned nothing.
func restartBehindCommit(w *World, paused loopKind) (before, after uint64) {
	w.advance(100 * millisecond)
	leader, followers := w.roles()
	follower := followers[0]
	commit := func() uint64 { return follower.reportOf(targetShard).GetCommit() }
	w.clientsPaused = true
	defer func() { w.clientsPaused = false }()
	w.advance(100 * millisecond)
	oldCommit, received := commit(), uint64(0)
	follower.pause(paused)
	w.network.filter = func(l link, e *transport.Envelope) verdict {
		m := &e.Message
		if l.from == follower.id && m.Type == raftpb.MsgPreVote {
			return drop
		}
		if last := m.Index + uint64(len(m.Entries)); e.Shard == targetShard && l.to == follower.id && m.Type == raftpb.MsgApp && last > received {
			received, m.Commit = last, oldCommit
		}
		return deliver
	}
	leader.crash()
	leader.start()
	if !w.until(3*second, func() bool { return commit() > oldCommit && commit() == received }) {
		return 0, 0
	}
	before = commit()
	follower.stopNow(false)
	follower.start()
	return before, commit()
}
