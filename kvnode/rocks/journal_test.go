package rocks

import (
	"bytes"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/shard/engine"
)

// journaled is an engine whose archive only the test prunes.
type journaled struct {
	*Engine
	t     *testing.T
	space engine.Space
}

func newJournaled(t *testing.T) *journaled {
	e, err := openWithoutLoops(Config{Dir: t.TempDir(), SpareFamilies: 1, MaxTotalWALBytes: 1 << 20, measure: largeDiskWith(1 << 40)})
	check(t, err)
	j := &journaled{e, t, created(t, e)}
	t.Cleanup(func() { closed(t, j.Engine) })
	return j
}

func (j *journaled) restart() {
	closed(j.t, j.Engine)
	var err error
	j.Engine, err = openWithoutLoops(j.config)
	check(j.t, err)
}

func journalValue(index uint64) []byte {
	value := make([]byte, 4<<10)
	rand.NewChaCha8([32]byte{byte(index), byte(index >> 8)}).Read(value)
	return value
}

func (j *journaled) add(from, to uint64) {
	for i := from; i < to; i++ {
		b := j.NewBatch()
		b.Put(j.space, dataKey(0), append([]byte("head"), journalValue(i)...))
		b.Journal(engine.JournalKey{First: i, Last: i}, [][]byte{journalValue(i)})
		if err := j.Commit(b, false); err != nil {
			j.t.Error(err)
		}
		b.Release()
	}
}

// addAndFlush archives a log after every 100 records, before RocksDB would begin a flush of its own.
func (j *journaled) addAndFlush(from, to uint64) {
	for ; from < to; from += 100 {
		j.add(from, from+100)
		j.flushAll()
	}
}

func (j *journaled) flushAll() {
	for _, f := range j.writtenFamilies() {
		flushed(j.t, f)
	}
	waittest.Until(j.t, "the logs are archived", func() bool { return walBytesIn(j.config.Dir) == 0 })
}

func (j *journaled) expect(index uint64, present bool) {
	j.t.Helper()
	records, err := j.ReadJournal(engine.JournalStream{}, index)
	check(j.t, err)
	if len(records) > 0 != present || (present && !bytes.Equal(records[0], journalValue(index))) {
		j.t.Fatalf("%d records at index %d; want the right one: %v", len(records), index, present)
	}
}

func TestTheJournalDoesNotWriteValuesTwice(t *testing.T) {
	j := newJournaled(t)
	var writers sync.WaitGroup
	for i := range uint64(8) { // RocksDB joins their batches
		writers.Go(func() { j.add(25*i, 25*i+25) })
	}
	writers.Wait()
	if size := walBytesIn(j.config.Dir); size > 200*4200 {
		t.Errorf("200 values of 4 KiB take %d bytes of log", size)
	}
	for i := range uint64(200) {
		j.expect(i, true)
	}
}

func TestTheJournalOutlivesFlushesWithinItsBounds(t *testing.T) {
	j, now := newJournaled(t), time.Now()
	j.addAndFlush(0, 400)
	j.archive.prune(now)
	j.expect(99, false)
	j.expect(100, true)
	j.HoldJournal()
	j.archive.prune(now.Add(archiveAge))
	j.expect(399, false)
}

func TestAHeldJournalOutlivesStartsAndLaterWrites(t *testing.T) {
	j := newJournaled(t)
	j.add(0, 1)
	j.restart()
	j.restart()
	j.addAndFlush(100, 500)
	j.config.measure = largeDiskWith(j.config.reserve.Scarce())
	later := time.Now().Add(time.Hour)
	j.HoldJournal()
	j.archive.prune(later)
	j.expect(0, true)
	j.archive.prune(later.Add(tightInheritedAge))
	j.expect(0, false)
}

func TestAFullDiskTakesTheArchive(t *testing.T) {
	j := newJournaled(t)
	j.add(0, 1)
	j.restart()
	j.config.measure = largeDiskWith(1 << 20)
	j.HoldJournal()
	j.archive.prune(time.Now())
	j.expect(0, false)
}

func TestADamagedJournalReturnsNothingWrong(t *testing.T) {
	j := newJournaled(t)
	j.add(0, 3)
	j.restart()
	for _, l := range listWALs(j.config.Dir) {
		data, err := os.ReadFile(l.path)
		check(t, err)
		if at := bytes.Index(data, journalValue(1)); at >= 0 {
			data[at] ^= 1
			check(t, os.WriteFile(l.path, data, 0o600))
		}
	}
	j.restart()
	j.expect(0, true)
	j.expect(1, false)
}
