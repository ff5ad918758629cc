package readahead

import (
	"bytes"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
)

// Sweep decides what a job reads ahead when it keeps missing the nodes of one collection. The zero value has seen no
// miss.
//
// A loop over fields or members needs another leaf of the tree for almost every name. If the loop takes the
// names from the script's arguments, the job looks up the next arguments in one request. Otherwise nothing
// predicts the leaves. The job then reads the whole collection, once its round trips have cost about as much as
// that will. If the loop ends right afterwards, the job's reads have cost twice as much as without the sweep.
// The collection is divided into segments, and each further miss reads the next few.
//
// Without sweeps, 10,000 HGETs in a hash of 100,000 short fields take three times as long.
type Sweep struct {
	// misses counts the job's round trips for nodes of the collection.
	misses uint64
	// elements and bytes are the total number of elements and the total size of the leaves that the job has had to
	// fetch.
	elements, bytes uint64
	// next is the rank of the element at which the next read-ahead request begins.
	next uint64
	// passedArgs counts the leading arguments of the script that have been searched or looked up.
	passedArgs int
	// needsRanks is true once an op other than ZSCORE or ZMSCORE has had to fetch a node. Those two need only the
	// half of a sorted set that is indexed by member name.
	needsRanks bool
}

// NoteNode records a node that the job has had to fetch. The recorded nodes serve to estimate the size of the
// collection.
func (s *Sweep) NoteNode(number uint64, data []byte) {
	if tree.IsValue(number) {
		return
	}
	leaf, _ := tree.Measure(data) // Ignore the error. If the node is corrupt, the job's own op reports that.
	s.elements += leaf.Elements
	s.bytes += leaf.Bytes
}

// AfterMiss records that an encoded op has had to fetch a node. It returns the ops whose nodes the job should now
// prefetch, if any. The first two parameters are the collection's type and top-level record, as its shard stores
// them. The last parameter holds the arguments of the script.
func (s *Sweep) AfterMiss(t collection.Type, head, missed []byte, args [][]byte) []collection.Op {
	s.misses++
	if code := collection.CodeOf(missed); code != collection.ZScore && code != collection.ZMScore && !s.needsRanks {
		s.needsRanks, s.next = true, 0
	}
	if code := multiLookups[t]; code != 0 && s.misses >= argsAfterMisses {
		if names := s.argsAfter(missed, args); len(names) > 0 {
			return []collection.Op{{Code: code, Args: names}}
		}
	}
	return s.nextSegments(t, head)
}

// argsAfter takes an op that has had to fetch a node, and finds the op's field or member among the script's
// arguments. It returns some of the arguments that follow. It visits each argument at most once.
func (s *Sweep) argsAfter(missed []byte, args [][]byte) (names [][]byte) {
	op, err := collection.ParseOp(missed)
	if err != nil || len(op.Args) == 0 {
		return nil
	}
	found := false
	for ; s.passedArgs < len(args) && len(names) < argsPerMiss; s.passedArgs++ {
		arg := args[s.passedArgs]
		if found && len(arg) <= maxSearchedBytes {
			names = append(names, arg)
		}
		found = found || bytes.Equal(arg, op.Args[0])
	}
	return names
}

func (s *Sweep) nextSegments(t collection.Type, head []byte) (ops []collection.Op) {
	if s.misses < sweepAfterMisses || s.elements == 0 {
		return nil
	}
	length, err := collection.Len(t, head)
	elementBytes := 1 + s.bytes/s.elements
	total := length * elementBytes
	if t == collection.SortedSet && s.needsRanks {
		total *= 2
	}
	if err != nil || total > s.misses*roundTripBytes {
		return nil
	}
	count := min(maxSegmentElements, 1+segmentBytes/elementBytes)
	for ; s.next < length && len(ops) < segmentsPerMiss; s.next += count {
		if s.needsRanks {
			ops = append(ops, collection.DumpOp(s.next, count))
		}
		// A sorted set also has an index by member name, which ZScan reads. A cursor only approximates a rank, so
		// each scan reads an eighth more and overlaps the next.
		if t == collection.SortedSet {
			cursor := collection.Cursors / length * s.next
			ops = append(ops, collection.Op{Code: collection.ZScan, Ints: []int64{int64(cursor), int64(count + count/8)}})
		}
	}
	return ops
}
