package rocks

import (
	"fmt"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
)

// machineRig is a state machine on RocksDB. As its Pauser, it counts the tombstones between two chances to pause.
type machineRig struct {
	*fsm.Machine
	t           *testing.T
	family      *family
	skipped     func() uint64
	nowMs       uint64
	most, total uint64
}

const rigNowMs = 1 << 40

func newMachineRig(t *testing.T) *machineRig {
	_, f := withSpace(t)
	state := fsm.State{Generation: 1, Level: level.Newest}
	return &machineRig{Machine: fsm.NewMachine(1, 0, f, state, fsm.Configuration{}), t: t, family: f, nowMs: rigNowMs, skipped: countTombstones(t)}
}

func (x *machineRig) AwaitJoin() error  { return nil }
func (x *machineRig) PauseIfDue() error { return x.Pause() }

func (x *machineRig) Pause() error {
	n := x.skipped()
	x.most, x.total = max(x.most, n), x.total+n
	return nil
}

func (x *machineRig) apply(c command.Command) {
	check(x.t, c.Validate())
	data := c.AppendTo(command.AppendHeader(nil, command.Header{Count: 1, Level: level.Newest, Boundary: c.Boundary(), Time: x.nowMs}))
	check(x.t, x.Apply(&fsm.Run{Entries: []raftpb.Entry{{Index: x.State().Applied.Index + 1, Term: 1, Data: data}}, Pauser: x}))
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

func (x *machineRig) deleteUnder(prefix []byte, count int) {
	var all [][]byte
	for i := range count {
		all = append(all, fmt.Appendf(nil, "%s%08d", prefix, i))
	}
	deleteKeys(x.t, x.family, all)
}

func TestAStateMachineCanPauseWhereverItPassesTombstones(t *testing.T) {
	const tombstones = 10_000
	data, expired := keys.AppendData(nil, []byte("{t}")), keys.AppendExpiry(nil, 1, nil)
	apply := func(c command.Command) func(*machineRig) { return func(x *machineRig) { x.apply(c) } }
	load := apply(command.Command{Kind: command.Tick})
	compareRange := command.Command{Kind: command.CompareRange, Key: []byte("{t}0"), Value: []byte("{t}9"), Condition: command.Condition{Guard: command.IfVersion}}
	for name, c := range map[string]struct {
		prefix []byte
		work   func(*machineRig)
	}{
		"a range deletion":                {data, apply(command.Command{Kind: command.DeleteRange, Number: 1})},
		"a range comparison":              {data, apply(command.Command{Kind: command.LargeTxn, Number: 1, Writes: []command.Command{compareRange}})},
		"a reset of the time":             {expired, apply(command.Command{Kind: command.ResetTime, Number: 2})},
		"loading the records for retries": {[]byte{byte(keys.Session)}, load},
		"loading transactions":            {[]byte{byte(keys.Txn)}, load},
		"loading pieces":                  {[]byte{byte(keys.Pieces)}, load},
		"the search for expired keys":     {expired, func(x *machineRig) { x.due() }},
		"the search for keys to evict": {data, func(x *machineRig) {
			check(x.t, x.Search(x, func(m *fsm.Machine) error { return m.VisitCache([]byte("{t}"), nil, nil, nil) }))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			x := newMachineRig(t)
			x.deleteUnder(c.prefix, tombstones)
			c.work(x)
			x.Pause()
			if x.total < tombstones || x.most > 2*maxSkipped {
				t.Errorf("it has passed %d tombstones, and %d of them at once", x.total, x.most)
			}
		})
	}
}

// The tombstones in the future stand for renewed TTLs, and all keys have one deadline.
func TestTheSearchForExpiredKeysCostsWhatItRemoves(t *testing.T) {
	const expiring = 20 * fsm.MaxReap
	x := newMachineRig(t)
	x.deleteUnder(keys.AppendExpiry(nil, rigNowMs+1000, nil), 10*expiring)
	for i := range expiring {
		x.apply(command.Command{Kind: command.Put, Key: fmt.Append(nil, i), Expiry: command.Expiry{Lifetime: command.Until, Ms: rigNowMs + 1}})
	}
	x.nowMs++
	steps := 0
	for found := x.due(); len(found.Commands) > 0; found = x.due() {
		x.apply(found.Commands[0])
		steps++
	}
	x.Pause()
	if steps != expiring/fsm.MaxReap || x.Expiries() != 0 || x.total > 2*expiring {
		t.Errorf("%d steps have passed %d tombstones, and left %d keys", steps, x.total, x.Expiries())
	}
}
