package rocks

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/linxGnu/grocksdb"
)

const largeValues, largeValueBytes = 96, 256 << 10

// putLarge leaves values that do not compress in the last level, among small ones that stay.
func putLarge(t *testing.T, f *family, prefix string) (keys [][]byte) {
	value, random := make([]byte, largeValueBytes), rand.NewChaCha8([32]byte{})
	for i := range largeValues {
		keys = append(keys, fmt.Appendf(nil, "%s{a long prefix}%03d", prefix, i))
	}
	putKeys(t, f, between(0, 1000))
	commitEach(t, f, keys, func(b *batch, key []byte) {
		random.Read(value)
		b.Put(f.space, key, value)
	})
	f.compact(grocksdb.Range{}, grocksdb.KSkip)
	return keys
}

// storedValuesAfter makes some steps without a limit on their time, and returns the size of the tables in large values.
func storedValuesAfter(d *deadBytes, f *family) uint64 {
	for range 20 {
		d.budget = budget{}
		d.step()
	}
	return f.property("rocksdb.live-sst-files-size") / largeValueBytes
}

func TestSpaceReturnsInProportionToTheDeadBytes(t *testing.T) {
	for name, c := range map[string]struct {
		prefix string
		kill   func(testing.TB, *family, [][]byte)
		keep   int // of each eight values
		want   uint64
	}{
		"deleted values":              {"d", deleteKeys, 0, 0},
		"overwritten values":          {"d", putKeys, 0, 0},
		"deleted nodes":               {"n", deleteKeys, 0, 0},
		"scattered survivors":         {"d", deleteKeys, 1, largeValues / 8},
		"a few are not worth a write": {"d", deleteKeys, 7, largeValues},
	} {
		t.Run(name, func(t *testing.T) {
			e, f := withSpace(t)
			keys := putLarge(t, f, c.prefix)
			for i := 0; i < len(keys); i += 8 {
				c.kill(t, f, keys[i+c.keep:i+8])
			}
			// The loop is new, as it is after a restart.
			if got := storedValuesAfter(&deadBytes{engine: e}, f); got != c.want {
				t.Errorf("the tables take as much as %d values, want %d", got, c.want)
			}
		})
	}
}

func TestDeadDataIsCompactedOnceItIsOlderThanEverySnapshot(t *testing.T) {
	e, large := withSpace(t)
	small, d := e.spaces[created(t, e)], &deadBytes{engine: e}
	keys := putLarge(t, large, "d")
	putKeys(t, small, between(0, runKeys))
	older, err := e.FixedView(large.space)
	check(t, err)
	deleteKeys(t, large, keys)
	deleteKeys(t, small, between(0, runKeys))
	runUpkeep(e)
	if storedValuesAfter(d, large); e.runsCompacted.Load() > 0 {
		t.Error("a compaction has run that could free nothing")
	}

	newer, err := e.FixedView(large.space)
	check(t, err)
	defer newer.Release()
	older.Release()
	runUpkeep(e)
	wantTombstones(t, small, 0)
	if got := storedValuesAfter(d, large); got > 0 {
		t.Errorf("%d values are left", got)
	}
}

// Snapshots that overlap without end must not keep the space of values that none of them sees.
func TestASnapshotHoldsOnlyTheDeadDataThatItSees(t *testing.T) {
	e, early := withSpace(t)
	late, d := e.spaces[created(t, e)], &deadBytes{engine: e}
	deleteKeys(t, early, putLarge(t, early, "d"))
	keys := putLarge(t, late, "d")
	snapshot, err := e.FixedView(created(t, e))
	check(t, err)
	defer snapshot.Release()
	deleteKeys(t, late, keys)
	storedValuesAfter(d, early)
	if got, runs := storedValuesAfter(d, early), e.runsCompacted.Load(); got > 0 || runs != 1 {
		t.Errorf("%d values are left after %d compactions", got, runs)
	}
}

func TestAProbeFindsTheKeyAtAnOffset(t *testing.T) {
	_, f := withSpace(t)
	keys := putLarge(t, f, "d")
	for i := 8; i < largeValues-8; i += 7 {
		if got := f.keyAt(uint64(i * largeValueBytes)); bytes.Compare(got, keys[i-4]) < 0 || bytes.Compare(got, keys[i+1]) > 0 {
			t.Errorf("got %q, want about %q", got, keys[i])
		}
	}
}
