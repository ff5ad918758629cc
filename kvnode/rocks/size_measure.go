package rocks

/*
#cgo noescape LZ4_compress_default
#cgo nocallback LZ4_compress_default

// From lz4.h. RocksDB needs the library, but not its header.
int LZ4_compress_default(const char *source, char *target, int sourceBytes, int targetBytes);
*/
import "C"

import (
	"encoding/binary"
	"errors"
	"time"
	"unsafe"

	"github.com/miruvor/miruvor/shard/engine"
)

// measureRecords is the loop that finds out how well the records of each [sizeSample] are compressed. The families
// with new entries share measuresPerSecond.
func (e *Engine) measureRecords(b *budget) {
	var due []engine.Space
	e.eachSpace(func(f *family) {
		if len(f.keys.unmeasured(1)) > 0 && !f.isDamaged() {
			due = append(due, f.space)
		}
	})
	var block tableBlock
	for _, s := range due {
		if !b.allows(measureBurst) {
			return
		}
		began := time.Now()
		e.visitSpace(s, func(f *family) { f.measure(&block, max(1, min(measuresPerSecond/len(due), recentRatios))) })
		b.spend(began)
	}
}

// measure reads the table block that would begin at each of n entries of the sample.
func (f *family) measure(block *tableBlock, n int) {
	keys := f.keys.unmeasured(n)
	it := unopened(f)
	it.read.SetFillCache(false)
	defer it.openInSteps().Close()
	var steps int
	it.OnProgress(func([]byte) error {
		if steps++; steps > maxMeasureSteps {
			return errBlockEnded
		}
		return nil
	})
	for hash, key := range keys {
		block.reset()
		steps = 0
		for ok := it.SeekGE([]byte(key)); ok && block.add(it.Key(), it.Value()); {
			ok = it.Next()
		}
		f.keys.noteRatio(hash, block.ratio())
		if it.Err() != nil {
			return // The next entries wait for a new iterator. Other readers report damage.
		}
	}
}

var errBlockEnded = errors.New("too many dead values follow")

// unmeasured returns the keys of up to n entries of the sample, by their hashes. The order of a map makes that a
// random choice.
func (k *keyCount) unmeasured(n int) map[uint64]string {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.sizes.unmeasuredBytes == 0 {
		return nil
	}
	keys := map[uint64]string{}
	for hash, r := range k.sizes.entries {
		if r.ratio == 0 {
			keys[hash] = r.key
		}
		if len(keys) == n {
			break
		}
	}
	return keys
}

func (k *keyCount) noteRatio(hash uint64, ratio float64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if r := k.sizes.remove(hash); r.weight > 0 {
		r.ratio = ratio
		k.sizes.add(hash, r)
		k.sizes.recent.add(ratio)
	}
}

// These describe RocksDB's table files, with the options that [options.families] sets.
const (
	blockBytes      = 4 << 10
	restartInterval = 16 // so many keys share their prefixes
	// entryFramingBytes is for the three lengths of an entry, and for its sequence number and type.
	entryFramingBytes = 3 + 8
	// blockExtraBytes is for a block's checksum and its entry in the index.
	blockExtraBytes   = 32
	filterBytesPerKey = 1.25
)

// tableBlock lays out records as a data block of a table file does.
type tableBlock struct {
	data, last, packed []byte
	records            int
	recordBytes        uint64
	// wholeValues is set if an excerpt must not stand for a large value.
	wholeValues bool
}

func (b *tableBlock) reset() {
	*b = tableBlock{data: b.data[:0], last: b.last[:0], packed: b.packed, wholeValues: b.wholeValues}
}

// add reports whether the record has found room. The first always does.
func (b *tableBlock) add(key, value []byte) bool {
	if b.records > 0 && len(b.data)+int(recordBytes(key, value)) > blockBytes {
		return false
	}
	shared := 0
	for b.records%restartInterval > 0 && shared < min(len(key), len(b.last)) && key[shared] == b.last[shared] {
		shared++
	}
	for _, length := range []int{shared, len(key) - shared + 8, len(value)} {
		b.data = binary.AppendUvarint(b.data, uint64(length))
	}
	b.data = binary.LittleEndian.AppendUint64(append(b.data, key[shared:]...), 1)
	start := len(b.data)
	if b.wholeValues {
		b.data = append(b.data, value...)
	} else {
		b.data = appendExcerpt(b.data, value)
	}
	b.last = append(b.last[:0], key...)
	b.records++
	b.recordBytes += recordBytes(key, b.data[start:])
	return true
}

// appendExcerpt appends a value, or evenly spaced parts of one that is too large to compress whole.
func appendExcerpt(to, value []byte) []byte {
	if len(value) <= excerptParts*excerptPartBytes {
		return append(to, value...)
	}
	for part := range excerptParts {
		to = append(to, value[part*(len(value)/excerptParts):][:excerptPartBytes]...)
	}
	return to
}

// ratio returns the bytes in a table file for each byte of the records.
func (b *tableBlock) ratio() float64 {
	if b.records == 0 {
		return 1
	}
	// RocksDB stores a block as it is unless compression saves an eighth.
	room := len(b.data) - len(b.data)/8
	if len(b.packed) < room {
		b.packed = make([]byte, room)
	}
	stored := int(C.LZ4_compress_default(
		(*C.char)(unsafe.Pointer(&b.data[0])), (*C.char)(unsafe.Pointer(&b.packed[0])), C.int(len(b.data)), C.int(room)))
	if stored == 0 {
		stored = len(b.data)
	}
	return (float64(stored+blockExtraBytes) + filterBytesPerKey*float64(b.records)) / float64(b.recordBytes)
}
