package etcd_test

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/etcd"
)

func TestATxnCopiesABoundedAmount(t *testing.T) {
	s := newEtcd(t)
	var keep []etcd.Op
	for i := range 17 {
		op := put(fmt.Sprint(i), make([]byte, 1<<20), 0)
		s.must(transact(op))
		op.Value, op.IgnoreValue = nil, true
		keep = append(keep, op)
	}
	s.must(transact(keep[:16]...))
	s.expectRefusal(transact(keep...), etcd.TooMuchCopied)
	s.level = level.EtcdCopies - 1
	s.must(transact(keep...))
}
