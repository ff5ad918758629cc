package schedule

import (
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/pd/placement"
)

// senders divides the snapshots of a rebuild among the stores. Only a leader sends a snapshot, and a store's snapshots
// share one rate. So the rebuild lasts as long as the store that leads most of its shards needs. To even that out, the
// repair of a shard may begin with a leader transfer.
//
// Each pass divides the remaining shards again, so a store that is faster, or whose shards are smaller, takes on more.
type senders struct {
	*pass
	// queue[at] lists the shards that the store at that index is to send, and has not begun.
	queue [][]int32
}

// shareSnapshots chooses the senders for those of the shards that have lost a voter, and records them in ps.sender.
func (ps *pass) shareSnapshots(shards []int32) {
	s := senders{ps, make([][]int32, len(ps.Stores))}
	for _, i := range shards {
		sh := &ps.Shards[i]
		if at := ps.Place(sh.Leader.Store()); at >= 0 && ps.needsSnapshot(sh) && ps.idle(int(i)) {
			s.queue[at] = append(s.queue[at], i)
		}
	}
	if !slices.ContainsFunc(s.queue, func(queue []int32) bool { return len(queue) > 0 }) {
		return
	}
	// An administrator who pauses the scheduler of leaders wants them to stay where they are.
	if !ps.paused(leadersScheduler) {
		s.evenOut()
	}
	for at, queue := range s.queue {
		for n, i := range queue {
			ps.sender[i] = sender{at: at, ahead: ps.Accounts[at].Outgoing + n, backlog: s.backlog(at)}
		}
	}
	// Let the stores take turns. Otherwise a few of them could use up the limits of the receivers and of the cluster.
	slices.SortStableFunc(shards, func(i, j int32) int {
		a, b := ps.sender[i], ps.sender[j]
		return cmp.Or(cmp.Compare(a.ahead, b.ahead), cmp.Compare(b.backlog, a.backlog))
	})
}

// sender is the store that is to send a shard's snapshot. It has backlog snapshots to send, and ahead of them come
// before that one.
type sender struct {
	at, ahead int
	backlog   float64
}

func (s senders) backlog(at int) float64 { return s.Accounts[at].Unsent + float64(len(s.queue[at])) }

// evenOut relieves the store with the largest backlog, for as long as that is possible. It has probes of its own, so
// that it cannot keep the repairs from starting.
func (s senders) evenOut() {
	defer func(probes int) { s.probes = probes }(s.probes)
	spent := make([]bool, len(s.Stores))
	for s.probes >= 0 {
		most := -1
		for at := range s.Stores {
			if !spent[at] && len(s.queue[at]) > 0 && (most < 0 || s.backlog(at) > s.backlog(most)) {
				most = at
			}
		}
		if most < 0 {
			return
		}
		s.relieve(most, spent)
	}
}

// relieve searches for the shortest chain of handovers from a store to one whose backlog is clearly smaller. If
// there is none, there is none for the stores that the search has reached either, and it marks them all as spent.
func (s senders) relieve(source int, spent []bool) {
	came := map[int]handover{source: {shard: -1}}
	for reached := []int{source}; len(reached) > 0; reached = reached[1:] {
		at := reached[0]
		for _, i := range s.queue[at] {
			s.probe()
			sh := &s.Shards[i]
			for j := range sh.Peers {
				to := s.Place(sh.Peers[j].Store())
				if _, seen := came[to]; seen || to < 0 || spent[to] || !s.maySend(int(i), to) {
					continue
				}
				came[to] = handover{int(i), at, to}
				if s.backlog(to)+2*gapShare <= s.backlog(source) {
					s.handOver(unwind(came, source, to))
					return
				}
				reached = append(reached, to)
			}
		}
	}
	for at := range came {
		spent[at] = true
	}
}

// maySend reports whether a store leads shard i, or may take it over.
func (s senders) maySend(i, at int) bool {
	sh := &s.Shards[i]
	return sh.Leader.Store() == s.Stores[at].ID || s.AdmitsLeader(&placement.Question{Shard: sh, Urgent: true}, at)
}

func (s senders) handOver(chain []handover) {
	for _, h := range chain {
		s.queue[h.from] = slices.DeleteFunc(s.queue[h.from], func(i int32) bool { return int(i) == h.shard })
		s.queue[h.to] = append(s.queue[h.to], int32(h.shard))
	}
}
