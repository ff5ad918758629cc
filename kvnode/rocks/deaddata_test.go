package rocks

import (
	"crypto/rand"
	"fmt"
	"runtime"
	"slices"
	"testing"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
)

// deadTag begins the deleted user keys. They lie in a namespace, so the shard counts them.
const deadTag = "{__ns:t__}"

// deadData is a run of deleted keys. If they had values, those lie in an older table file.
type deadData struct{ count, valueBytes int }

// An applier must be able to serve other shards, and a reader to end its page, after a bounded amount of work. Only
// background work, such as a snapshot or a verification, may pass dead data without that.
func TestNoReadOfDeadDataRunsLongWithoutAPause(t *testing.T) {
	kinds := map[string]deadData{"tombstones": {count: 1_000_000}, "large values": {count: 256, valueBytes: 256 << 10}}
	if testing.Short() {
		kinds = map[string]deadData{"tombstones": {count: 20_000}, "large values": {count: 256, valueBytes: 16 << 10}}
	}
	for kind, dead := range kinds {
		for prefix, reads := range readsOfTheApplier() {
			t.Run(fmt.Sprintf("%s under %c", kind, prefix[0]), func(t *testing.T) {
				_, f := withSpace(t)
				dead.store(t, f, []byte(prefix))
				for name, read := range reads {
					t.Run(name, func(t *testing.T) {
						x := newMachineRig(t, f)
						read(x)
						dead.check(t, x.workMeter, true)
					})
				}
			})
		}
		t.Run(kind+" in a store", func(t *testing.T) {
			x := newReaderRig(t, dead)
			for name, read := range readsOfClients {
				t.Run(name, func(t *testing.T) {
					x.t, x.meter = t, newWorkMeter(t)
					read.send(x)
					dead.check(t, x.meter, read.passesAll)
				})
			}
		})
	}
}

// readsOfTheApplier lists every use of an iterator by a state machine or its tasks, by the engine keys that it passes.
func readsOfTheApplier() map[string]map[string]func(*machineRig) {
	apply := func(c command.Command) func(*machineRig) { return func(x *machineRig) { x.apply(c) } }
	load := apply(command.Command{Kind: command.Tick})
	compare := command.Command{
		Kind: command.CompareRange, Key: []byte(deadTag), Value: []byte(deadTag + "~"), Condition: command.Condition{Guard: command.IfVersion},
	}
	put := command.Command{Kind: command.Put, Key: []byte("other")} // The rig is a follower, which skips a transaction without writes.
	return map[string]map[string]func(*machineRig){
		string(keys.AppendData(nil, []byte(deadTag))): {
			"a range deletion":   apply(command.Command{Kind: command.DeleteRange, Number: 1}),
			"a range comparison": apply(command.Command{Kind: command.LargeTxn, Number: 1, Writes: []command.Command{compare, put}}),
			"counting the keys":  apply(command.Command{Kind: command.Count, Number: 1}),
			"the search for keys to evict": func(x *machineRig) {
				check(x.t, x.Search(x, func(m *fsm.Machine) error { return m.VisitCache([]byte(deadTag), nil, nil, nil) }))
			},
		},
		string(keys.AppendExpiry(nil, 1, nil)): {
			"a reset of the time":         apply(command.Command{Kind: command.ResetTime, Number: 2}),
			"the search for expired keys": func(x *machineRig) { x.due() },
		},
		string(keys.AppendExpiry(nil, rigNowMs+1, nil)): {"the search for keys to redate": (*machineRig).searchForRedating},
		string(keys.Garbage):                            {"the search for garbage": (*machineRig).searchForGarbage},
		string(keys.Session):                            {"loading the records for retries": load},
		string(keys.Txn):                                {"loading transactions": load},
		string(keys.Pieces):                             {"loading pieces": load},
		string(keys.AppendHistory(nil, 1<<40)): {"loading the history": func(x *machineRig) {
			x.apply(command.Command{Kind: command.FeedSet, Number: 1})
			x.Machine = fsm.NewMachine(1, 0, x.family, x.State(), fsm.Configuration{})
			load(x)
		}},
	}
}

// store keeps RocksDB from compacting the dead data away.
func (d deadData) store(t *testing.T, f *family, prefix []byte) {
	check(t, f.engine.db.SetOptionsCF(f.handle, []string{"disable_auto_compactions"}, []string{"true"}))
	all := keysUnder(prefix, d.count)
	if d.valueBytes > 0 {
		value := make([]byte, d.valueBytes)
		_, _ = rand.Read(value) // so that it does not compress
		commitEach(t, f, all, func(b *batch, key []byte) { b.Put(f.space, key, value) })
		flushed(t, f)
	}
	deleteKeys(t, f, all)
}

func (d deadData) check(t *testing.T, m *workMeter, passesAll bool) {
	const mostEntries, indexBytes = 2 * maxSkipped, 64 << 10
	m.lap()
	if m.most.tombstones > mostEntries || m.most.bytes > uint64(maxSkipped*d.valueBytes+indexBytes) {
		t.Errorf("it has passed %+v without a pause", m.most)
	}
	if m.total.tombstones == 0 || passesAll != (m.total.tombstones >= uint64(d.count)) {
		t.Errorf("it has passed %d of %d tombstones", m.total.tombstones, d.count)
	}
}

func keysUnder(prefix []byte, count int) (all [][]byte) {
	for i := range count {
		all = append(all, fmt.Appendf(slices.Clip(prefix), "%08d", i))
	}
	return all
}

// work is the tombstones that RocksDB has passed, and the bytes that it has read from table files.
type work struct{ tombstones, bytes uint64 }

// workMeter counts the work of the goroutine that has made it, in laps.
type workMeter struct {
	counters    *grocksdb.PerfContext
	most, total work
}

func newWorkMeter(t *testing.T) *workMeter {
	runtime.LockOSThread()
	t.Cleanup(runtime.UnlockOSThread)
	grocksdb.SetPerfLevel(grocksdb.KEnableCount)
	m := &workMeter{counters: grocksdb.NewPerfContext()}
	t.Cleanup(m.counters.Destroy)
	m.counters.Reset()
	return m
}

func (m *workMeter) lap() work {
	const blockReadBytes = 3 // the ID of RocksDB's counter
	w := work{m.counters.Metric(deletesSkipped), m.counters.Metric(blockReadBytes)}
	m.counters.Reset()
	m.most = work{max(m.most.tombstones, w.tombstones), max(m.most.bytes, w.bytes)}
	m.total = work{m.total.tombstones + w.tombstones, m.total.bytes + w.bytes}
	return w
}
