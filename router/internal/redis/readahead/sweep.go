package readahead

import (
	"bytes"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
)

// Sweep decides what to prefetch when a job loops over one collection. The zero value is ready to use.
//
// A collection is stored as a tree. A loop over fields or members needs a different leaf for almost every name, and
// each leaf that the router lacks (a miss) costs a round trip. Sweep has two remedies:
//
//   - If the loop takes the names from the script's arguments, the job looks up the next arguments in one request.
//   - Otherwise the job reads the whole collection, a few chunks at each further miss. It starts only when its misses
//     have already cost as much as a full read. So a needless full read at most doubles the job's cost.
//
// These are the round trips and bytes with and without the remedy:
//
//	500 HGETs of arguments, in a hash of 100,000 fields    12, 0.6 MB     500, 0.9 MB
//	10,000 other HGETs, in a hash of 100,000 short fields  359, 4.9 MB    5,340, 8.3 MB
//	2,000 GETBITs, in a string of 4 MB                     227, 5.7 MB    491, 4.0 MB
type Sweep struct {
	// misses counts how often the job had to wait for a part of the collection to be read from its shard.
	misses uint64
	// These are the number and total size of the elements that the job has read without prefetching. They serve to
	// estimate the average size of the collection's elements.
	elements, bytes uint64
	// A collection is prefetched in parts, from start to end. "next" is the index of the first element of the next
	// part.
	next uint64
	// passedArgs is how many of the script's arguments have already been searched for fields or members to prefetch.
	passedArgs int
	// A sorted set has two indexes: one by member name and one by rank. ZSCORE and ZMSCORE need only the first.
	// needsRanks becomes true once any other op has had to wait for a read. From then on, both indexes are
	// prefetched.
	needsRanks bool
}

// NoteNode collects a sample for estimating the size of the collection. Call NoteNode for each tree node that the job
// has had to read.
func (s *Sweep) NoteNode(number uint64, data []byte) {
	if tree.IsValue(number) {
		return
	}
	leaf, _ := tree.Measure(data) // Ignore the error. If the node is corrupt, the job's own op reports that.
	s.elements += leaf.Elements
	s.bytes += leaf.Bytes
}

// AfterMiss decides what to prefetch after an op has had to wait for a part of the collection. It returns zero or
// more read-only ops. The caller should prefetch the data that these ops would read. The arguments are:
//   - t: the collection's type
//   - head: the value stored under the collection's key, which includes the collection's length
//   - missed: the encoded op that had to wait
//   - args: the script's arguments
func (s *Sweep) AfterMiss(t collection.Type, head, missed []byte, args [][]byte) []collection.Op {
	s.misses++
	if t == collection.Chunked {
		return s.nextChunks(collection.ChunkedLen(head))
	}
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

// argsAfter guesses which fields or members a script will look up next, assuming that it loops over its arguments.
// "missed" is the encoded op of the current lookup. For example, if the op looks up b and the arguments are a, b, c
// and d, the guess is c and d. The result has at most argsPerMiss names, and no argument is returned twice.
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
		// A sorted set has a separate index of member names. Prefetch the next part of this index with ZScan. The
		// starting cursor is only an estimate, so read an eighth more elements to avoid gaps between the parts.
		if t == collection.SortedSet {
			cursor := collection.Cursors / length * s.next
			ops = append(ops, collection.Op{Code: collection.ZScan, Ints: []int64{int64(cursor), int64(count + count/8)}})
		}
	}
	return ops
}

// nextChunks returns ops that read the next segments of a string, once the misses have cost as much as all of it.
func (s *Sweep) nextChunks(length int) (ops []collection.Op) {
	if s.misses < sweepAfterMisses || uint64(length) > s.misses*(roundTripBytes+collection.ChunkBytes) {
		return nil
	}
	for ; s.next < uint64(length) && len(ops) < segmentsPerMiss; s.next += segmentBytes {
		ops = append(ops, collection.Op{Code: collection.BitCount, Ints: []int64{int64(s.next), int64(s.next + segmentBytes - 1)}})
	}
	return ops
}
