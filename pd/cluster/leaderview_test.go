package cluster

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Three replicas of shard 7, on stores 1 to 3.
var trio = [...]ident.PeerID{ident.NewPeerID(1, 1, 1), ident.NewPeerID(2, 1, 1), ident.NewPeerID(3, 1, 1)}

// says is a report of replica peer (1 to 3) that knows leader (0: none) in
// generation and term. Its configuration has as many peers as confIndex.
func says(peer int, generation uint32, term uint64, leader int, confIndex uint64) *pdpb.ReplicaReport {
	r := &pdpb.ReplicaReport{
		Shard: 7, Peer: uint64(trio[peer-1]), State: pdpb.ReplicaState_REPLICA_STATE_RUNNING,
		Epoch: &metapb.Epoch{Generation: generation, Version: 1},
		Term:  term, ConfIndex: confIndex,
	}
	if leader > 0 {
		r.Leader = uint64(trio[leader-1])
	}
	for i := range confIndex {
		r.Peers = append(r.Peers, &metapb.Peer{Id: 100 + i})
	}
	return r
}

func TestTheNewestReportWins(t *testing.T) {
	for _, c := range []struct {
		name    string
		reports []*pdpb.ReplicaReport
		leader  int
		peers   int
	}{
		{"a follower knows its leader", list(says(2, 1, 5, 1, 3)), 1, 0},
		{"only a leader tells the configuration", list(says(1, 1, 5, 1, 3), says(2, 1, 5, 1, 9)), 1, 3},
		{"a newer term wins", list(says(1, 1, 5, 1, 3), says(2, 1, 6, 2, 3)), 2, 3},
		{"an older term loses, however late it comes", list(says(2, 1, 6, 2, 3), says(1, 1, 5, 1, 9)), 2, 3},
		{"a newer generation beats a greater term", list(says(1, 1, 50, 1, 9), says(2, 2, 6, 2, 3)), 2, 3},
		{"a newer configuration of one term wins", list(says(1, 1, 5, 1, 3), says(1, 1, 5, 1, 4)), 1, 4},
		{"an older configuration of one term loses", list(says(1, 1, 5, 1, 4), says(1, 1, 5, 1, 3)), 1, 4},
		{"one who knows no leader does not contradict", list(says(1, 1, 5, 1, 3), says(2, 1, 5, 0, 3)), 1, 3},
		{"a leader that steps down is believed", list(says(1, 1, 5, 1, 3), says(1, 1, 5, 0, 3)), 0, 3},
		{"and its followers' old word does not bring it back", list(says(1, 1, 5, 1, 3), says(1, 1, 5, 0, 3), says(2, 1, 5, 1, 3)), 0, 3},
		{"a candidate heard after its first follower still becomes leader", list(says(2, 1, 5, 1, 3), says(1, 1, 5, 0, 3), says(1, 1, 5, 1, 3)), 1, 3},
		{"a candidate does not contradict a leader", list(says(1, 1, 5, 1, 3), says(2, 1, 6, 0, 3)), 1, 3},
		{"nor does it keep one from being heard", list(says(2, 1, 6, 0, 3), says(1, 1, 5, 1, 3)), 1, 3},
		{"a leader that campaigns again leads no more", list(says(1, 1, 5, 1, 3), says(1, 1, 6, 0, 3)), 0, 3},
		{"and its first follower is believed", list(says(1, 1, 5, 1, 3), says(1, 1, 6, 0, 3), says(2, 1, 6, 1, 3)), 1, 3},
		{"a newer generation has no leader of before", list(says(1, 1, 5, 1, 3), says(2, 2, 6, 0, 3)), 0, 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			var b leaderView
			for _, r := range c.reports {
				b.observe(r)
			}
			var want ident.PeerID
			if c.leader > 0 {
				want = trio[c.leader-1]
			}
			if b.leader != want {
				t.Errorf("believes in leader %v, not %v", b.leader, want)
			}
			if len(b.peers) != c.peers {
				t.Errorf("believes in %d peers, not %d", len(b.peers), c.peers)
			}
		})
	}
}

func list(reports ...*pdpb.ReplicaReport) []*pdpb.ReplicaReport { return reports }

// Reports are ordered per store only. In any interleaving the newest term and configuration
// win, and that term's leader leads unless it stepped down.
func TestTheLeaderViewDoesNotDependOnReportOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := drawHistory(t)
		var b leaderView
		for _, r := range interleave(t, h.said) {
			b.observe(r)
		}
		if b.leaderTerm != h.last.leaderTerm {
			t.Fatalf("believes in reign %v, the newest is %v", b.leaderTerm, h.last.leaderTerm)
		}
		if b.leader != h.leader {
			t.Fatalf("believes in leader %v, not %v", b.leader, h.leader)
		}
		if b.conf != h.conf {
			t.Fatalf("believes in configuration %v, the newest is %v", b.conf, h.conf)
		}
	})
}

// history is what happened to a shard, and what each replica said meanwhile.
type history struct {
	said   [3][]*pdpb.ReplicaReport
	last   confAt
	leader ident.PeerID
	conf   confAt
}

func drawHistory(t *rapid.T) (h history) {
	generation, term, index := uint32(1), uint64(0), uint64(1)
	for range rapid.IntRange(1, 5).Draw(t, "reigns") {
		if rapid.Bool().Draw(t, "reformed") {
			generation++
			term = uint64(generation) << 32
		}
		term++
		leader := rapid.IntRange(1, 3).Draw(t, "leader")
		for range rapid.IntRange(0, 2).Draw(t, "changes") {
			index++
		}
		now := leaderTerm{generation, term}
		h.last, h.conf, h.leader = confAt{now, index}, confAt{now, index}, trio[leader-1]

		if rapid.Bool().Draw(t, "campaigned in public") {
			h.say(leader, says(leader, generation, term, 0, index))
		}
		h.say(leader, says(leader, generation, term, leader, index))
		for peer := 1; peer <= 3; peer++ {
			if peer != leader && rapid.Bool().Draw(t, "follows") {
				h.say(peer, says(peer, generation, term, leader, index))
			}
		}
		for peer := 1; peer <= 3; peer++ {
			if peer != leader && rapid.Bool().Draw(t, "campaigns in vain") {
				h.say(peer, says(peer, generation, term+rapid.Uint64Range(0, 9).Draw(t, "terms"), 0, index))
			}
		}
		if rapid.Bool().Draw(t, "steps down") {
			h.say(leader, says(leader, generation, term, 0, index))
			h.leader = 0
		}
	}
	return h
}

func (h *history) say(peer int, r *pdpb.ReplicaReport) { h.said[peer-1] = append(h.said[peer-1], r) }

func interleave(t *rapid.T, said [3][]*pdpb.ReplicaReport) []*pdpb.ReplicaReport {
	var all []*pdpb.ReplicaReport
	for len(said[0])+len(said[1])+len(said[2]) > 0 {
		i := rapid.IntRange(0, 2).Draw(t, "next")
		if len(said[i]) > 0 {
			all = append(all, said[i][0])
			said[i] = said[i][1:]
		}
	}
	return all
}
