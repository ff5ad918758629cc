package replay

import (
	"iter"

	"github.com/miruvor/miruvor/shard/collection"
)

// The size at which an op or a transaction is closed. Like a piece, it keeps other requests waiting only briefly.
const (
	batchWords = 1024
	batchBytes = 512 << 10
)

// opList collects ops.
type opList struct {
	all   []collection.Op
	bytes int // that extend has given the last op
}

func (l *opList) add(op collection.Op) {
	l.all = append(l.all, op)
	l.bytes = 0
}

// extend adds arguments to the last op if that has the code and is not full, and otherwise to a new one.
func (l *opList) extend(code collection.Code, args ...[]byte) *collection.Op {
	if n := len(l.all); n == 0 || l.all[n-1].Code != code || len(l.all[n-1].Args) >= batchWords || l.bytes >= batchBytes {
		l.add(collection.Op{Code: code})
	}
	last := &l.all[len(l.all)-1]
	last.Args = append(last.Args, args...)
	for _, arg := range args {
		l.bytes += len(arg)
	}
	return last
}

// Batches encodes ops in groups that each fit into a transaction. It yields at least one.
func Batches(ops []collection.Op) iter.Seq[[][]byte] {
	return func(yield func([][]byte) bool) {
		var batch [][]byte
		words, bytes := 0, 0
		for _, op := range ops {
			if words >= batchWords || bytes >= batchBytes {
				if !yield(batch) {
					return
				}
				batch, words, bytes = nil, 0, 0
			}
			batch = append(batch, collection.AppendOp(nil, &op))
			words += 1 + len(op.Args)
			bytes += op.Size()
		}
		yield(batch)
	}
}
