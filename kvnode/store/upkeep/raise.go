package upkeep

import (
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// raise is the background task that raises a shard's feature level to the cluster's level. It waits until every store
// with a replica of the shard supports that level.
type raise struct {
	runner *Runner
	shard  Shard
}

func (r raise) Due() bool {
	return r.shard.Level() < r.runner.targetLevel && r.shard.MembersSupport(r.runner.targetLevel)
}

func (r raise) Begin() Search { return nil }

func (r raise) Commands() []command.Command {
	return []command.Command{{Kind: command.RaiseLevel, Number: int64(r.runner.targetLevel)}}
}

func (r raise) Done(*fsm.Proposal) (again bool) { return false }
