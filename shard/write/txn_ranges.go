package write

import (
	"bytes"
	"fmt"
	"iter"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// Ranges yields the ranges that a transaction compares (X36).
func Ranges(r *kvpb.TxnRequest) iter.Seq[*kvpb.RangeCondition] {
	return func(yield func(*kvpb.RangeCondition) bool) {
		for _, c := range r.GetCompare() {
			if c.GetRange() != nil && !yield(c.Range) {
				return
			}
		}
	}
}

// HasRanges reports whether a transaction compares a range.
func HasRanges(r *kvpb.TxnRequest) bool {
	for range Ranges(r) {
		return true
	}
	return false
}

// CountComparisons counts each key, each range, and each record of a range.
func CountComparisons(r *kvpb.TxnRequest) int {
	n := len(r.GetCompare())
	for keys := range Ranges(r) {
		n += len(keys.Records)
	}
	return n
}

// Bounds returns the start and the exclusive end of a range. An empty end means no limit.
func Bounds(r *kvpb.RangeCondition) (start, end []byte) {
	if len(r.Prefix) > 0 {
		return r.Prefix, kvpb.PrefixEnd(r.Prefix)
	}
	return r.Start, r.End
}

// HashesOf returns the one hash of a range's keys, or partition.Whole.
func HashesOf(r *kvpb.RangeCondition) partition.Range { return partition.OfKeys(Bounds(r)) }

func checkRange(compare *kvpb.Compare) *kvpb.ErrorDetail {
	r := compare.Range
	start, end := Bounds(r)
	switch {
	case len(compare.Key) > 0 || compare.Condition != nil:
		return invalid("a comparison has either a range, or a key and a condition")
	case len(r.Prefix) > 0 && len(r.Start)+len(r.End) > 0:
		return invalid("a range is either a prefix, or a start and an end")
	case max(len(start), len(end)) > command.MaxBound:
		return Refusal(redislimit.Key.Errorf("a bound of the range has %d bytes, keys have at most %d", max(len(start), len(end)), command.MaxKey))
	}
	// The shard only counts the records. A duplicate or a key from elsewhere would make up for one that has come.
	keys := make([][]byte, len(r.Records))
	for i, record := range r.Records {
		key := record.GetKey()
		if err := command.CheckKey(key); err != nil {
			return Refusal(err)
		}
		if record.Version == 0 || !keyspace.Between(start, end).Contains(key) {
			return invalid(fmt.Sprintf("record %d lies outside the range or has no version: give the records as a scan returns them", i))
		}
		keys[i] = key
	}
	slices.SortFunc(keys, bytes.Compare)
	if len(slices.CompactFunc(keys, bytes.Equal)) < len(r.Records) {
		return invalid("the range has two records with the same key")
	}
	return nil
}

func checkRanges(txn *kvpb.TxnRequest) *kvpb.ErrorDetail {
	ranges, endBytes := 0, 0
	for r := range Ranges(txn) {
		ranges++
		endBytes += len(r.Prefix) // The command has a prefix twice.
	}
	if ranges == 0 {
		return nil
	}
	if err := command.CheckRanges(ranges, len(txn.ElseOps)); err != nil {
		return Refusal(err)
	}
	return Refusal(command.CheckTxn(ranges, command.MaxRanges, txn.SizeVT()+endBytes))
}

// appendComparisons turns a range into a comparison of each record's version, which proves that none has changed or
// gone, and a CompareCount, which proves that none has come.
func appendComparisons(to []command.Command, compares []*kvpb.Compare) []command.Command {
	var counts []command.Command
	for _, compare := range compares {
		r := compare.GetRange()
		if r == nil {
			to = append(to, compareCommand(compare))
			continue
		}
		for _, record := range r.Records {
			unchanged := command.Condition{Guard: command.IfVersion, Version: record.GetVersion()}
			to = append(to, command.Command{Kind: command.Compare, Key: record.GetKey(), Condition: unchanged})
		}
		start, end := Bounds(r)
		counts = append(counts, command.Command{Kind: command.CompareCount, Key: start, Value: end, Number: int64(len(r.Records))})
	}
	return append(to, counts...)
}
