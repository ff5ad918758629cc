package rocks

import (
	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/kvnode/store/upkeep"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

func (x *machineRig) searchForRedating() {
	x.apply(command.Command{Kind: command.ResetTime, Number: 2})
	check(x.t, x.Search(x, func(m *fsm.Machine) error {
		_, _, err := m.PlanRedating(nil)
		return err
	}))
}

func (x *machineRig) searchForGarbage() {
	l := idleLeader{rig: x}
	upkeep.NewRunner(upkeep.Config{Elapsed: l.Now}).NewReplica(1, l, l, nil).Tick()
}

// idleLeader hosts the tasks of a shard in which nothing expires and they find no work.
type idleLeader struct {
	upkeep.Host
	upkeep.Shard
	rig *machineRig
}

func (idleLeader) Leads() bool                    { return true }
func (idleLeader) Ended() bool                    { return false }
func (idleLeader) Conditions() fitness.Conditions { return 0 }
func (idleLeader) Level() level.Level             { return level.Newest }
func (idleLeader) Now() uint64                    { return 0 }
func (idleLeader) Applied() uint64                { return 0 }
func (idleLeader) LastIndex() uint64              { return 0 }
func (idleLeader) NextExpiry() uint64             { return 1 }

func (l idleLeader) Search(_ string, search upkeep.Search, done func()) {
	check(l.rig.t, l.rig.Search(l.rig, search))
	done()
}
