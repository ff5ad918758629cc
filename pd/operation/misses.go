package operation

import (
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/placement"
)

// misses counts the consecutive timeouts of replica moves and leader transfers to one store. The schedulers use the
// count to avoid a store that sends heartbeats, but that other stores cannot reach. Such a store stays empty, and
// would always look like the best target.
type misses struct {
	row  int
	last time.Time
}

// pause returns how long the schedulers avoid a store after a move to it has timed out. The pause doubles with each
// timeout in a row.
func (m misses) pause() time.Duration { return min(firstPause<<min(m.row-1, 10), longestPause) }

// updateMisses counts a timeout against the store that was to receive a replica or the leadership. After a successful
// operation, it resets the counts of the receiving stores.
func (c *Controller) updateMisses(op *Operation, timedOut bool, now time.Time) {
	if timedOut {
		if to := target(op.Steps[op.at]); to != 0 {
			m := c.misses[to]
			// Count the timeout only if the operation began after the previous timeout. Concurrent failures thus
			// count as one.
			if !op.Began.Before(m.last) {
				m.row++
			}
			c.misses[to] = misses{m.row, now}
		}
		return
	}
	for _, s := range op.Steps {
		delete(c.misses, target(s))
	}
}

// target returns the store to which a step gives a replica or the leadership, or zero.
func target(s Step) ident.StoreID {
	switch s := s.(type) {
	case AddLearner:
		return s.Store
	case TransferLeader:
		return s.To
	}
	return 0
}

// bookMisses tells the schedulers, through pc, which stores to avoid because of recent misses. The misses of a
// disconnected store are forgotten.
func (c *Controller) bookMisses(pc *placement.PlanContext) {
	for id, m := range c.misses {
		switch at := pc.Place(id); {
		case at < 0 || !pc.Stores[at].Connected():
			delete(c.misses, id)
		default:
			pc.Accounts[at].Misses, pc.Accounts[at].Shunned = m.row, pc.At.Sub(m.last) < m.pause()
		}
	}
}

// Notices returns a health notice for each store that the schedulers currently avoid.
func (c *Controller) Notices(survey *cluster.Survey) []health.Issue {
	var all []health.Issue
	for i := range survey.Stores {
		m, missed := c.misses[survey.Stores[i].ID]
		if !missed {
			continue
		}
		if left := m.pause() - survey.At.Sub(m.last); left > 0 {
			all = append(all, health.Avoided(survey.Stores[i].ID, fmt.Sprintf("for another %.0f s: a transfer to it timed out", left.Seconds())))
		}
	}
	return all
}
