package upkeep

import (
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// expiry is the task that removes expired records, a bounded batch in each step. Reads do not depend on this task,
// because they hide a record as soon as it has expired (R34).
type expiry struct {
	shard Shard
	found *command.Command // the command that removes the next batch of expired records, or nil
}

func (e *expiry) Due() bool { return e.shard.NextExpiry() <= e.shard.Now() }

func (e *expiry) Begin() Search {
	now := e.shard.Now()
	return func(m *fsm.Machine) (err error) {
		e.found, err = m.Due(now)
		return err
	}
}

func (e *expiry) Command() *command.Command {
	c := e.found
	e.found = nil // an idle replica must not keep a batch of keys in memory
	return c
}

// Done is called after a command has removed a batch of expired keys. It returns true if the batch was full, or if
// expired hash fields remain. The next batch then starts at once. Waiting for a tick would be too slow, because keys
// may expire as fast as they are written.
func (e *expiry) Done(p *fsm.Proposal) (again bool) {
	e.shard.CountExpired(p)
	return len(p.Command.Writes) == fsm.MaxReap || p.Outcome.LeftFields()
}
