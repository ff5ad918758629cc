package upkeep

import (
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// expiry is the task that removes expired records. Reads do not depend on this task, because they hide a record as
// soon as it has expired (R34).
type expiry struct {
	config  *Config
	shard   Shard
	backlog *backlog
	pace    pace
	found   fsm.Expired
}

func (e *expiry) Due() bool { return e.shard.NextExpiry() <= e.shard.Now() }

func (e *expiry) Begin() Search {
	now := e.shard.Now()
	return func(m *fsm.Machine) (err error) {
		e.found, err = m.Due(now, e.pace.commands(m.ExpiriesWritten(), fsm.MaxReap))
		return err
	}
}

func (e *expiry) Commands() []command.Command {
	found := e.found
	e.found = fsm.Expired{} // an idle replica must not keep a batch of keys in memory
	e.pace.behind = found.More
	if found.OldestMs != 0 {
		e.backlog.note(found.OldestMs, e.config.Elapsed())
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
