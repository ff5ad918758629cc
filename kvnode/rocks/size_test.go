package rocks

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/linxGnu/grocksdb"
)

// sizeRig writes to a family, and compares its estimated size with that of a real copy.
type sizeRig struct {
	t      *testing.T
	f      *family
	random *rand.ChaCha8
}

func (r *sizeRig) noise(bytes int) func(int) []byte {
	return func(int) []byte {
		value := make([]byte, bytes)
		_, _ = r.random.Read(value)
		return value
	}
}

func zeros(bytes int) func(int) []byte { return func(int) []byte { return make([]byte, bytes) } }

// document is compressible only together with its neighbours.
func document(i int) []byte {
	return fmt.Appendf(nil, `{"customer":%d,"status":"waiting for the payment","currency":"EUR","warehouse":"north-%d","express":false}`, i*7919, i%9)
}

// write puts the keys from..to, or deletes them if value is nil.
func (r *sizeRig) write(prefix string, from, to int, value func(int) []byte) {
	b := newBatch(r.f.engine)
	defer b.Release()
	for i := from; i < to; i++ {
		if key := fmt.Appendf(nil, "%s%08d", prefix, i); value == nil {
			b.Delete(r.f.space, key)
		} else {
			b.Put(r.f.space, key, value(i))
		}
	}
	check(r.t, r.f.engine.Commit(b, false))
}

func (r *sizeRig) flush() {
	o := grocksdb.NewDefaultFlushOptions()
	defer o.Destroy()
	check(r.t, r.f.engine.db.FlushCF(r.f.handle, o))
}

// copied does what a move or a split does. It copies one of every so many records.
func (r *sizeRig) copied(every int) *family {
	e, it := r.f.engine, newExport(r.f)
	defer it.Close()
	in, err := e.Import()
	check(r.t, err)
	for n, ok := 0, it.First(); ok; n, ok = n+1, it.Next() {
		if n%every == 0 {
			check(r.t, in.Add(it.Key(), it.Value()))
		}
	}
	s, err := in.Finish()
	check(r.t, err)
	return e.spaces[s]
}

// settle does what the loops do in some seconds.
func (r *sizeRig) settle() {
	for r.f.engine.countKeys(&budget{}); r.f.keys.scan != nil; {
		r.f.engine.countKeys(&budget{})
	}
	for range maxSizeSample / recentRatios {
		r.f.measure(&tableBlock{}, recentRatios)
	}
}

func (r *sizeRig) wantTrueSize() {
	r.t.Helper()
	got, want := r.f.Size(), r.copied(1).property("rocksdb.live-sst-files-size")
	r.t.Logf("estimate %d, copy %d (%.2f), held %d", got.Bytes, want, float64(got.Bytes)/float64(want), got.HeldBytes)
	if got.Bytes < want*4/5 || got.Bytes > want*6/5 {
		r.t.Errorf("the size is %d, and a copy takes %d", got.Bytes, want)
	}
}

func TestTheSizeIsWithinAFifthOfACopy(t *testing.T) {
	for name, scene := range map[string]func(*sizeRig){
		"a memtable":          func(r *sizeRig) { r.write("d", 0, 4000, r.noise(500)) },
		"tiny records":        func(r *sizeRig) { r.write("d", 0, 20_000, r.noise(1)) },
		"zeros in a memtable": func(r *sizeRig) { r.write("d", 0, 4000, zeros(1000)) },
		"similar documents":   func(r *sizeRig) { r.write("d", 0, 10_000, document) },
		"nodes of collections": func(r *sizeRig) {
			r.write("d", 0, 10, r.noise(50))
			r.write("n", 0, 2000, r.noise(1000))
		},
		"overlapping files": func(r *sizeRig) {
			for i := range 4 {
				r.write("d", 0, 1, r.noise(500))
				r.write("d", 1000*i, 1000*(i+1), r.noise(500))
				r.flush()
			}
		},
		"hot noise among cold zeros": func(r *sizeRig) {
			r.write("dcold", 0, 4000, zeros(500))
			for range 6 {
				r.write("dhot", 0, 1000, r.noise(500))
				r.flush()
			}
		},
		"shorter values": func(r *sizeRig) {
			r.write("d", 0, 4000, r.noise(1000))
			r.flush()
			r.write("d", 0, 4000, r.noise(20))
		},
		"few survivors of deletions": func(r *sizeRig) {
			r.write("n", 0, 20_000, r.noise(200))
			r.flush()
			r.write("n", 30, 20_000, nil)
		},
		"few large values among small ones": func(r *sizeRig) {
			r.write("dsmall", 0, 20_000, r.noise(20))
			r.write("dlarge", 0, 3, r.noise(1<<20))
		},
		"large values that begin with zeros": func(r *sizeRig) {
			r.write("d", 0, 3, func(i int) []byte { return append(make([]byte, 512<<10), r.noise(512<<10)(i)...) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, f := withSpace(t)
			r := &sizeRig{t, f, rand.NewChaCha8([32]byte{})}
			scene(r)
			r.settle()
			r.wantTrueSize()
		})
	}
}

func TestTheChildOfASplitKnowsItsSizeAtOnce(t *testing.T) {
	_, f := withSpace(t)
	r := &sizeRig{t: t, f: f}
	r.write("d", 0, 20_000, document)
	r.f = r.copied(2)
	r.wantTrueSize()
	r.write("d", 0, 10_000, nil)
	r.settle()
	r.wantTrueSize()
}

func TestTheSizeIsKnownSoonAfterAStart(t *testing.T) {
	c := dataConfig(t)
	e, err := openWithoutLoops(c)
	check(t, err)
	defer func() { check(t, e.Close()) }()
	s := created(t, e)
	r := &sizeRig{t, e.spaces[s], rand.NewChaCha8([32]byte{})}
	for range 3 {
		r.write("d", 0, 20_000, r.noise(100))
		r.flush()
	}
	r.write("d", 20_000, 30_000, r.noise(100))
	check(t, e.Close())
	e, err = openWithoutLoops(c)
	check(t, err)
	r.f = e.spaces[s]
	if size := r.f.Size(); size.Bytes < size.HeldBytes*9/10 {
		t.Errorf("before the scan, the size is %+v, want that of the files", size)
	}
	for r.f.keys.scan.keys < 25_000 {
		scan := r.f.keys.beginStep()
		r.f.keys.endStep(scan, scan.read(r.f))
	}
	r.wantTrueSize()
	r.settle()
	r.wantTrueSize()
}

func TestAScanDoesNotBringBackAnOverwrittenSize(t *testing.T) {
	e, f := withSpace(t)
	r := &sizeRig{t: t, f: f}
	r.write("d", 0, 10, zeros(10_000))
	e.beginKeyScans()
	scan := f.keys.beginStep()
	step := scan.read(f)
	r.write("d", 0, 10, zeros(10))
	f.keys.endStep(scan, step)
	if size := f.Size(); size.Bytes > 1000 {
		t.Errorf("the size is %+v", size)
	}
}

func TestTheLoopMeasuresCompressionWithinItsLimit(t *testing.T) {
	e, f := withSpace(t)
	r := &sizeRig{t: t, f: f}
	r.write("d", 0, 1000, zeros(1000))
	e.measureRecords(&budget{})
	if left := len(f.keys.unmeasured(maxSizeSample)); left != 1000-recentRatios {
		t.Errorf("%d records are not measured, want %d", left, 1000-recentRatios)
	}
	r.wantTrueSize()
}

// The hash has no secret seed, so a client can choose keys that no thinning removes.
func TestTheSampleStaysBoundedWithTheLowestHashes(t *testing.T) {
	var s sizeSample
	for hash := range uint64(2 * maxSizeSample) {
		c := s.draw([]byte("key"), hash, 4096)
		s.apply(&c)
	}
	if len(s.entries) != maxSizeSample || s.shift.Load() != maxSizeShift {
		t.Errorf("the sample has %d entries and the shift %d", len(s.entries), s.shift.Load())
	}
}

func TestChosenKeysCannotInflateASizeWithoutBound(t *testing.T) {
	_, f := withSpace(t)
	f.keys.mu.Lock()
	for hash := range uint64(2 * maxSizeSample) {
		c := f.keys.sizes.draw([]byte("key"), hash, 4096)
		f.keys.sizes.apply(&c)
	}
	f.keys.mu.Unlock()
	if got := f.Size(); got.Bytes > 1<<30 {
		t.Errorf("an empty family has %+v", got)
	}
}
