package scan

import (
	"strings"
	"sync/atomic"
	"testing"
)

func TestMemoryGrowthIsDetectedAtAnyPoint(t *testing.T) {
	p := &pass{keys: 100, before: 10, seen: []sample{{0, 12}, {9, 15}, {10, 14}, {100, 40}}}
	if p.peak(0, 10) != 15 || p.peak(10, 101) != 40 || p.growth() != 30 {
		t.Errorf("%d, %d, %d", p.peak(0, 10), p.peak(10, 101), p.growth())
	}
	p.seen = []sample{{50, 3}} // it shrank
	if p.growth() != 0 {
		t.Errorf("grew by %d", p.growth())
	}
}

func TestDuplicateAndUnorderedKeysAreDetected(t *testing.T) {
	for _, keys := range []string{"a b b", "a c b"} {
		var passed atomic.Uint64
		see := ascending(&passed)
		var err error
		for _, key := range strings.Fields(keys) {
			err = see([]byte(key))
		}
		if err == nil || passed.Load() != 2 {
			t.Errorf("%s: %v after %d", keys, err, passed.Load())
		}
	}
}
