package upkeep

import (
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// expiry is the task that removes expired records. Reads hide a record as soon as it has expired (R34), so only the
// end of a lease depends on this task.
type expiry struct {
	runner        *Runner
	shard         Shard
	interruptions *interruptions
	backlog       *backlog
	pace          pace
	found         fsm.Expired
}

func (e *expiry) Due() bool { return e.shard.NextExpiry() <= e.shard.Now() }

// Begin leaves leases alone while no renewal can get through, because Reaps could commit and use up their extensions.
func (e *expiry) Begin() Search {
	now := e.shard.Now() // A pause before this line is an interruption, and one after it makes no further lease due.
	holdsLeases, last := e.holdsLeases(), e.interruptions.last()
	return func(m *fsm.Machine) (err error) {
		e.found, err = m.Due(now, e.pace.commands(m.ExpiriesWritten(), fsm.MaxReap))
		switch {
		case err != nil:
		case holdsLeases:
			e.found, err = m.WithoutLeases(e.found)
		default:
			err = m.AddGrace(e.found.Commands, last)
		}
		return err
	}
}

func (e *expiry) holdsLeases() bool {
	return !e.runner.checkReach() || e.interruptions.refusesRenewals()
}

func (e *expiry) Commands() []command.Command {
	found := e.found
	e.found = fsm.Expired{} // an idle replica must not keep a batch of keys in memory
	e.pace.behind = found.More
	if found.OldestMs != 0 {
		e.backlog.note(found.OldestMs, e.runner.config.Elapsed())
	}
	return found.Commands
}

// Done asks for the next step at once if expired keys or hash fields remain. Waiting for a tick would be too slow,
// because keys may expire as fast as they are written.
func (e *expiry) Done(p *fsm.Proposal) (again bool) {
	e.shard.CountExpired(p)
	again = e.pace.behind || p.Outcome.LeftFields()
	if !again && p.Failure == nil {
		*e.backlog = backlog{}
	}
	return again
}
