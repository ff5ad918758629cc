package rocks

import (
	"bytes"
	"cmp"
	"time"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/shard/engine"
)

// keyScan rebuilds the samples of a [keyCount]. It reads all keys of a column family in short steps, concurrently with
// writes. As a side effect, it finds long stretches of tombstones from before the last restart, so that they can be
// compacted.
type keyScan struct {
	// keyCount.mu guards the next three fields.
	guess uint64 // the key count to report until the scan has finished
	size  sizeGuess
	// written has the hashes of the keys that were written since the scan began to read its current batch of keys.
	// The iterator for that batch still sees their former state, which must not be counted.
	written map[uint64]bool

	// The background loop that counts keys owns the remaining fields.
	first, next []byte // The scan has so far read the keys before next. The first user key among them is first.
	keys, bytes uint64 // the number of user keys and the size of all records read so far
	retryAt     time.Time
}

// sizeGuess is the size to report after a start, until the scan has finished. Later scans need none, because they keep
// the sample.
type sizeGuess struct {
	// The size lies between RocksDB's estimate of live data and the size of the table files.
	least, most uint64
	recordBytes uint64 // extrapolated from the part that is read, or zero
}

func (g sizeGuess) guess(ratio *recentRatio) uint64 {
	if g.recordBytes == 0 {
		return g.most
	}
	return min(max(ratio.apply(g.recordBytes), g.least), g.most)
}

// beginKeyScans schedules a scan of each space to count its keys. It runs when the database has just been opened.
func (e *Engine) beginKeyScans() {
	for s, f := range e.spaces {
		if s != engine.Local {
			size := sizeGuess{least: f.property("rocksdb.estimate-live-data-size"), most: f.property("rocksdb.live-sst-files-size")}
			f.keys.scan = &keyScan{guess: f.property("rocksdb.estimate-num-keys"), size: size}
		}
	}
}

// countKeys continues the background scans that count each space's keys. The spaces take turns until the scans are
// done or the time budget b is used up.
func (e *Engine) countKeys(b *budget) {
	for more := true; more; {
		more = false
		e.eachSpace(func(f *family) {
			if !b.allows(keyScanBurst) {
				return
			}
			if scan := f.keys.beginStep(); scan != nil {
				defer b.spend(time.Now())
				f.keys.endStep(scan, scan.read(f))
				more = true
			}
		})
	}
}

// beginStep prepares the next step, and returns the scan. If a sample has become too small, it first starts a new
// scan. It returns nil if no step is due.
func (k *keyCount) beginStep() *keyScan {
	k.mu.Lock()
	defer k.mu.Unlock()
	fewKeys := k.sample.shift > 0 && len(k.sample.hashes) < minSample
	if k.scan == nil && (fewKeys || k.sizes.isSparse()) {
		k.scan = &keyScan{guess: k.sample.keys()}
		k.sample = keySample{}
		k.sizes.shift.Store(0)
	}
	if k.scan == nil || time.Now().Before(k.scan.retryAt) {
		return nil
	}
	k.scan.written = map[uint64]bool{}
	return k.scan
}

// keyScanStep is the result of reading one batch of keys during a scan that counts a column family's keys.
type keyScanStep struct {
	records []keyChange
	// These are new estimates for the whole family, or 0 if this step gave none.
	keys, bytes uint64
	last        bool
}

func (scan *keyScan) read(f *family) (step keyScanStep) {
	s, began := newCountingIterator(f, grocksdb.Range{}), time.Now()
	defer s.Close()
	from := scan.next
	s.SeekGE(from)
	for {
		tombstones := s.window(func(key []byte) { step.records = append(step.records, scan.count(f, key, s.Value())) })
		if tombstones >= longRun && bytes.Compare(from, f.engine.config.DataUpper) < 0 {
			f.tombstones.suspect([]byte(max(string(from), string(f.engine.config.DataLower))))
		}
		if !s.Valid() {
			break
		}
		from = bytes.Clone(s.Key())
		if len(step.records) >= keyScanStepKeys || time.Since(began) >= keyScanStepTime {
			scan.next = from
			step.keys, step.bytes = scan.extrapolate(f)
			return step
		}
	}
	err := s.Err()
	if step.last = err == nil; !step.last {
		scan.retryAt = time.Now().Add(keyScanRetry)
		f.engine.config.Log.Error("cannot count the keys of a column family; check the disk",
			"family", name(f.number), "cause", err)
	}
	return step
}

func (scan *keyScan) count(f *family, key, value []byte) keyChange {
	size := recordBytes(key, value)
	c := keyChange{recordChange: f.keys.sizes.draw(key, keyHash(key), size), isData: f.engine.config.isData(key)}
	c.key = bytes.Clone(c.key)
	scan.bytes += size
	if c.isData {
		scan.keys++
	}
	if c.isData && scan.first == nil {
		scan.first = bytes.Clone(key)
	}
	return c
}

// extrapolate estimates the column family's user keys and the size of its records before the scan has finished. For
// example, if the keys read so far take a tenth of the bytes on disk, the estimate is ten times their number.
func (scan *keyScan) extrapolate(f *family) (keys, size uint64) {
	scale := func(n uint64, start, limit []byte) uint64 {
		read := f.storedBytes(start, []byte(min(string(scan.next), string(limit))))
		if read == 0 {
			return 0
		}
		return uint64(float64(n) * float64(f.storedBytes(start, limit)) / float64(read))
	}
	size = scale(scan.bytes, []byte(firstOfAll), []byte(lastOfAll))
	if scan.first == nil {
		return 0, size
	}
	return scale(scan.keys, scan.first, f.engine.config.DataUpper), size
}

func (k *keyCount) endStep(scan *keyScan, step keyScanStep) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for i := range step.records {
		c := &step.records[i]
		if scan.written[c.hash] {
			continue
		}
		k.sizes.apply(&c.recordChange)
		if c.isData {
			k.sample.add(c.hash)
		}
	}
	scan.written = nil
	scan.guess = cmp.Or(step.keys, scan.guess)
	scan.size.recordBytes = cmp.Or(step.bytes, scan.size.recordBytes)
	if step.last {
		k.scan = nil
	}
}
