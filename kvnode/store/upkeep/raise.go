package upkeep

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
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

// rise is the only task of a shard below the floor (L22). It raises the shard to [level.Oldest] once the cluster has
// reached that level. Unlike [raise], it does not wait for the members' stores, because the shard would never serve
// again if one of them is lost. A store that returns too old is refused (L10).
type rise struct {
	runner *Runner
	shard  ident.ShardID
}

func (r rise) Due() bool { return r.runner.targetLevel >= level.Oldest }

func (r rise) Begin() Search { return nil }

func (r rise) Commands() []command.Command {
	return []command.Command{{Kind: command.RaiseLevel, Number: int64(level.Oldest)}}
}

func (r rise) Done(p *fsm.Proposal) (again bool) {
	if p.Failure == nil && p.Outcome.Applied {
		r.runner.config.Log.Info("shard raised to the floor", "shard", r.shard, "to", level.Oldest)
	}
	return false
}
