package rocks

import (
	"bytes"
	"time"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/shard/engine"
)

// keyScan rebuilds the sample of keys from which keyCount estimates the number of keys. It reads all user keys of a
// column family in short steps, concurrently with writes. As a side effect, it finds long stretches of tombstones
// from before the last restart, so that they can be compacted.
type keyScan struct {
	// keyCount.mu guards the next two fields.
	guess uint64 // the key count to report until the scan has finished
	// deleted has the hashes of the keys that were deleted since the scan began to read its current batch of keys.
	// The iterator for that batch still sees these keys, but they must not be counted.
	deleted map[uint64]bool

	// The background loop that counts keys owns the remaining fields.
	first, next []byte // The scan has so far read the key range [first, next).
	keys        uint64 // the number of keys read so far
	retryAt     time.Time
}

// beginKeyScans schedules a scan of each space to count its keys. It runs when the database has just been opened.
func (e *Engine) beginKeyScans() {
	for s, f := range e.spaces {
		if s != engine.Local {
			f.keys.reset(keySample{}, &keyScan{guess: f.property("rocksdb.estimate-num-keys")})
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

// beginStep prepares the next step, and returns the scan. If the sample has become too small, it first starts a new
// scan. It returns nil if no step is due.
func (k *keyCount) beginStep() *keyScan {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.scan == nil && k.sample.shift > 0 && len(k.sample.hashes) < minSample {
		k.scan = &keyScan{guess: k.sample.keys()}
		k.sample = keySample{}
	}
	if k.scan == nil || time.Now().Before(k.scan.retryAt) {
		return nil
	}
	k.scan.deleted = map[uint64]bool{}
	return k.scan
}

// keyScanStep is the result of reading one batch of keys during a scan that counts a column family's keys.
type keyScanStep struct {
	hashes []uint64
	guess  uint64 // guess is a new estimate of the family's total number of keys, or 0 if this step gave no estimate.
	last   bool
}

func (scan *keyScan) read(f *family) (step keyScanStep) {
	s, began := newCountingIterator(f, f.engine.config.dataRange()), time.Now()
	defer s.Close()
	from := scan.next
	if from == nil {
		from = f.engine.config.DataLower
	}
	if s.SeekGE(from) && scan.first == nil {
		scan.first = bytes.Clone(s.Key())
	}
	for {
		if s.window(func(key []byte) { step.hashes = append(step.hashes, keyHash(key)) }) >= longRun {
			f.tombstones.suspect(from)
		}
		if !s.Valid() {
			break
		}
		from = bytes.Clone(s.Key())
		if len(step.hashes) >= keyScanStepKeys || time.Since(began) >= keyScanStepTime {
			scan.next, scan.keys = from, scan.keys+uint64(len(step.hashes))
			step.guess = scan.extrapolate(f)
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

// extrapolate estimates the column family's total number of keys before the scan has finished. For example, if the
// keys read so far take a tenth of the bytes on disk, the estimate is ten times their number.
func (scan *keyScan) extrapolate(f *family) uint64 {
	sizes, err := f.engine.db.GetApproximateSizesCF(f.handle, []grocksdb.Range{
		{Start: scan.first, Limit: scan.next}, {Start: scan.first, Limit: f.engine.config.DataUpper},
	})
	if err != nil || sizes[0] == 0 {
		return 0
	}
	return uint64(float64(scan.keys) * float64(sizes[1]) / float64(sizes[0]))
}

func (k *keyCount) endStep(scan *keyScan, step keyScanStep) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, hash := range step.hashes {
		if !scan.deleted[hash] {
			k.sample.add(hash)
		}
	}
	scan.deleted = nil
	if step.guess > 0 {
		scan.guess = step.guess
	}
	if step.last {
		k.scan = nil
	}
}
