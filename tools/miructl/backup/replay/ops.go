package replay

import (
	"iter"

	"github.com/miruvor/miruvor/shard/collection"
)

// These constants keep each request to the cluster small, so that it delays other requests only briefly. A request is
// a batch of ops, such as HSET. batchWords limits the number of arguments in one op and in one batch. batchBytes
// limits their total size.
const (
	batchWords = 1024
	batchBytes = 512 << 10
)

// opList collects ops, and combines consecutive ops of the same kind.
type opList struct {
	all []collection.Op
	// bytes is the size of the arguments that opList.extend has added to the last op.
	bytes int
}

func (l *opList) add(op collection.Op) {
	l.all = append(l.all, op)
	l.bytes = 0
}

// extend appends arguments to the last op, if that op has the given code and is not full. Otherwise it starts a new
// op. It returns the op that got the arguments.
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

// Batches encodes ops, and yields them in groups that each fit into one transaction. It yields one empty group if
// there are no ops.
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
