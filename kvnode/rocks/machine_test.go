package rocks

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// machineRig is a state machine on RocksDB, and its Pauser.
type machineRig struct {
	*fsm.Machine
	*workMeter
	t      *testing.T
	family *family
	nowMs  uint64
}

const rigNowMs = 1 << 40

func newMachineRig(t *testing.T, f *family) *machineRig {
	state := fsm.State{Generation: 1, Level: level.Newest}
	return &machineRig{Machine: fsm.NewMachine(1, 0, f, state, fsm.Configuration{}), workMeter: newWorkMeter(t), t: t, family: f, nowMs: rigNowMs}
}

func (x *machineRig) AwaitJoin() error  { return nil }
func (x *machineRig) PauseIfDue() error { return x.Pause() }

func (x *machineRig) Pause() error {
	x.lap()
	return nil
}

func (x *machineRig) apply(c command.Command) {
	check(x.t, c.Validate())
	data := c.AppendTo(command.AppendHeader(nil, command.Header{Count: 1, Level: level.Newest, Boundary: c.Boundary(), Time: x.nowMs}))
	check(x.t, x.Apply(&fsm.Run{Entries: raftmsg.Entries{{Index: x.State().Applied.Index + 1, Term: 1, Data: data}}.Raft(), Pauser: x}))
	b := x.family.engine.NewBatch()
	defer b.Release()
	check(x.t, x.Flush(b))
	check(x.t, x.family.engine.Commit(b, false))
	x.Committed()
}

func (x *machineRig) due() (found fsm.Expired) {
	check(x.t, x.Search(x, func(m *fsm.Machine) (err error) {
		found, err = m.Due(x.nowMs, 1)
		return err
	}))
	return found
}

// The tombstones in the future stand for renewed TTLs, and all keys have one deadline.
func TestTheSearchForExpiredKeysCostsWhatItRemoves(t *testing.T) {
	const expiring = 20 * fsm.MaxReap
	_, f := withSpace(t)
	deleteKeys(t, f, keysUnder(keys.AppendExpiry(nil, rigNowMs+1000, nil), 10*expiring))
	x := newMachineRig(t, f)
	for i := range expiring {
		x.apply(command.Command{Kind: command.Put, Key: fmt.Append(nil, i), Expiry: command.Expiry{Lifetime: command.Until, Ms: rigNowMs + 1}})
	}
	x.nowMs++
	steps := 0
	for found := x.due(); len(found.Commands) > 0; found = x.due() {
		x.apply(found.Commands[0])
		steps++
	}
	x.lap()
	if steps != expiring/fsm.MaxReap || x.Expiries() != 0 || x.total.tombstones > 2*expiring {
		t.Errorf("%d steps have passed %d tombstones, and left %d keys", steps, x.total.tombstones, x.Expiries())
	}
}
