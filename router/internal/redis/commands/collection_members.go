package commands

import (
	"cmp"
	"iter"

	"github.com/miruvor/miruvor/shard/collection"
)

// members yields the members of a set or sorted set, or the values of a list, starting at the given index. It reads
// and yields them in chunks, because the whole collection may be too large for one op's reply. The caller must check
// the key's type, and may keep or modify each chunk.
func (k *composer) members(key []byte, from uint64) iter.Seq2[[][]byte, error] {
	return func(yield func([][]byte, error) bool) {
		for first := from; ; {
			dump, err := k.run(key, k.shortened(collection.DumpOp(from), int64(from-first)))
			if err == nil && dump.Kind == collection.KindNull {
				return
			}
			var piece collection.Piece
			if err == nil {
				piece, err = collection.ParsePiece(dump.Bytes)
			}
			chunk := make([][]byte, len(piece.Elements))
			for i, element := range piece.Elements {
				chunk[i] = notNil(element[0])
			}
			if !yield(chunk, err) || err != nil || piece.Last {
				return
			}
			from += uint64(len(chunk))
		}
	}
}

// shortened limits the op that reads a page, so that the pages begin with k.enough elements and then double.
func (k *composer) shortened(page collection.Op, readSoFar int64) collection.Op {
	if k.enough > 0 {
		page.Flags, page.Ints = collection.ShortPage, append(page.Ints, max(k.enough, readSoFar))
	}
	return page
}

// replace overwrites a key with a computed collection, such as the result of SUNIONSTORE. It does so by running the
// given op. The op must have the new elements as its Args, and must reply with their count. If there are no elements,
// replace deletes the key instead.
func (k *composer) replace(key []byte, store collection.Op) (collection.Value, error) {
	if len(store.Args) == 0 {
		return intValue(0), k.del(key)
	}
	if store.Size() <= collection.MaxOp {
		return k.run(key, store)
	}
	return k.replaceInSteps(key, store)
}

// resultList collects the elements of the result of a command such as SORT or SUNION.
type resultList struct {
	composer *composer
	items    [][]byte
	bytes    int
	err      error
}

// add appends items to the list. It returns false, and sets l.err, if the list has outgrown the maximum reply size or
// the job's memory.
func (l *resultList) add(items [][]byte) bool {
	l.items = append(l.items, items...)
	l.bytes += ArgBytes(items)
	l.err = cmp.Or(l.composer.checkResult(l.bytes), l.composer.hold(len(items)*resultOverhead))
	return l.err == nil
}

// bulkList returns an aggregate reply, such as an array, of bulk strings. A nil item becomes a null.
func bulkList(kind collection.Kind, items [][]byte) collection.Value {
	values := make([]collection.Value, len(items))
	for i, item := range items {
		values[i] = bulkValue(item)
		if item == nil {
			values[i] = nullValue
		}
	}
	return listValue(kind, values...)
}

func notNil(b []byte) []byte {
	if b == nil {
		return []byte{}
	}
	return b
}
