package lru

import (
	"fmt"
	"testing"

	"github.com/twmb/murmur3"

	"github.com/miruvor/miruvor/shard/partition"
)

func numbered(n uint64) []byte { return fmt.Append(nil, "key", n) }

func (t *Table) ageOf(key []byte, nowMs uint64) (ageMs uint64, known bool) {
	lastUse := t.lastUse(murmur3.Sum64(key))
	return nowMs + 1 - lastUse, lastUse > 0
}

func TestTheAgesOfAShardsKeysPassThroughTablesOfOtherSizesAndClocks(t *testing.T) {
	const keys = 1000
	first, second, third := NewTable(1<<20), NewTable(300<<10), NewTable(2<<20)
	for n := range uint64(keys) {
		first.Touch(numbered(n), Time(n))
	}
	shard := partition.Even(4)[1]
	second.Import(first.Export(nil, shard, Time(keys)), Time(0))
	third.Import(second.Export(nil, partition.Whole, Time(0)), Time(1e6))
	for n := range uint64(keys) {
		age, known := third.ageOf(numbered(n), Time(1e6))
		if known != shard.Contains(partition.Of(numbered(n))) || (known && age != keys-n) {
			t.Fatalf("key %d has the age %d, known: %v", n, age, known)
		}
	}
}

func TestAnExportIsBoundedAndAlwaysHasTheLatestKeys(t *testing.T) {
	const half = 64
	table, hot := NewTable(16*half*slotBytes), []byte("hot")
	for n := range uint64(10 * half) {
		now := Time(10 * n)
		table.Touch(numbered(n), now)
		for range 5 {
			now++
			table.Touch(hot, now)
		}
		uses, next := table.Export(nil, partition.Whole, now), NewTable(16<<10)
		next.Import(uses, now)
		for _, key := range [][]byte{hot, numbered(n - min(n, half-4))} {
			if _, known := next.ageOf(key, now); !known || len(uses) > 2*half*useBytes {
				t.Fatalf("after %d keys, an export of %d bytes has %s: %v", n, len(uses), key, known)
			}
		}
	}
}

func TestAnImportKeepsALaterUse(t *testing.T) {
	from, to := NewTable(1<<10), NewTable(1<<10)
	from.Touch(numbered(1), Time(10))
	to.Touch(numbered(1), Time(90))
	to.Import(from.Export(nil, partition.Whole, Time(100)), Time(100))
	if age, _ := to.ageOf(numbered(1), Time(100)); age != 10 {
		t.Errorf("the key has the age %d", age)
	}
}
