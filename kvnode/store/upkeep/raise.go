package upkeep

import (
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// raise brings a shard to the cluster's feature level, once the stores of all its members support that level.
type raise struct {
	runner *Runner
	shard  Shard
}

func (r raise) Due() bool {
	return r.shard.Level() < r.runner.targetLevel && r.shard.MembersSupport(r.runner.targetLevel)
}

func (r raise) Begin() Search { return nil }

func (r raise) Command() *command.Command {
	return &command.Command{Kind: command.RaiseLevel, Number: int64(r.runner.targetLevel)}
}

func (r raise) Done(*fsm.Proposal) (again bool) { return false }
