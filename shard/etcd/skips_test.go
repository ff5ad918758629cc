package etcd_test

import (
	"testing"

	"github.com/miruvor/miruvor/shard/etcd"
)

func TestManyColdStartsForgetNoSkippedRevision(t *testing.T) {
	s := newEtcd(t)
	var reached []int64
	for range 200 {
		s.nowMs++
		s.coldStart = s.version
		reached = append(reached, s.send(etcd.Command{}).Revision)
	}
	skips := must(etcd.DecodeSkips(s.records[string(prefix.Skips())].Value))
	for i, revision := range reached {
		if !skips.Lacks(revision-1) || (i >= 150 && skips.Lacks(revision)) {
			t.Fatalf("cold start %d has reached %d, and the skips are %v", i, revision, skips)
		}
	}
}
