package rocks

import (
	"bytes"
	"time"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/shard/engine"
)

const (
	// A step of a census ends after so many keys or so much time.
	censusStepKeys, censusStepTime = 4096, 10 * time.Millisecond
	// censusBurst lets a store count its first million keys at once.
	censusBurst = time.Second
	// censusRetry is the pause after a read error.
	censusRetry = 10 * time.Minute
)

// census reads all data keys of a family into its sample, in short steps beside
// the writes. On its way it finds the runs of tombstones from before the start.
type census struct {
	// Under keyCount.mu.
	guess   uint64          // the count to report meanwhile
	deleted map[uint64]bool // during the current step, whose iterator still sees them

	// The loop owns the rest.
	first, next []byte // the keys read so far are first <= key < next
	keys        uint64 // their number
	retryAt     time.Time
}

// beginCensus marks the samples of a store that has just opened as incomplete.
func (e *Engine) beginCensus() {
	for s, f := range e.spaces {
		if s != engine.Local {
			f.keys.reset(keySample{}, &census{guess: f.property("rocksdb.estimate-num-keys")})
		}
	}
}

// countKeys advances all censuses in turn, as far as the budget allows.
func (e *Engine) countKeys(b *budget) {
	for more := true; more; {
		more = false
		e.eachSpace(func(f *family) {
			if !b.allows(censusBurst) {
				return
			}
			if c := f.keys.beginStep(); c != nil {
				defer b.spend(time.Now())
				f.keys.endStep(c, c.read(f))
				more = true
			}
		})
	}
}

// beginStep returns the census that has a step to take, if any.
func (k *keyCount) beginStep() *census {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.census == nil && k.sample.shift > 0 && len(k.sample.hashes) < minSample {
		k.census = &census{guess: k.sample.keys()}
		k.sample = keySample{}
	}
	if k.census == nil || time.Now().Before(k.census.retryAt) {
		return nil
	}
	k.census.deleted = map[uint64]bool{}
	return k.census
}

// censusStep is what one step has read.
type censusStep struct {
	hashes []uint64
	guess  uint64 // 0 if there is no new one
	last   bool
}

func (c *census) read(f *family) (step censusStep) {
	s, began := newSurvey(f), time.Now()
	defer s.Close()
	from := c.next
	if from == nil {
		from = f.engine.config.DataLower
	}
	if s.SeekGE(from) && c.first == nil {
		c.first = bytes.Clone(s.Key())
	}
	for {
		if s.window(func(key []byte) { step.hashes = append(step.hashes, keyHash(key)) }) >= longRun {
			f.tombstones.suspect(from)
		}
		if !s.Valid() {
			break
		}
		from = bytes.Clone(s.Key())
		if len(step.hashes) >= censusStepKeys || time.Since(began) >= censusStepTime {
			c.next, c.keys = from, c.keys+uint64(len(step.hashes))
			step.guess = c.extrapolate(f)
			return step
		}
	}
	err := s.Err()
	if step.last = err == nil; !step.last {
		c.retryAt = time.Now().Add(censusRetry)
		f.engine.config.Log.Error("cannot count the keys of a column family; check the disk, and replace the store if a file is damaged",
			"family", name(f.number), "cause", err)
	}
	return step
}

// extrapolate scales the keys read so far by their share of the table files.
func (c *census) extrapolate(f *family) uint64 {
	sizes, err := f.engine.db.GetApproximateSizesCF(f.handle, []grocksdb.Range{
		{Start: c.first, Limit: c.next}, {Start: c.first, Limit: f.engine.config.DataUpper},
	})
	if err != nil || sizes[0] == 0 {
		return 0
	}
	return uint64(float64(c.keys) * float64(sizes[1]) / float64(sizes[0]))
}

func (k *keyCount) endStep(c *census, step censusStep) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, hash := range step.hashes {
		if !c.deleted[hash] {
			k.sample.add(hash)
		}
	}
	c.deleted = nil
	if step.guess > 0 {
		c.guess = step.guess
	}
	if step.last {
		k.census = nil
	}
}
