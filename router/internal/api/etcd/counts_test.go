package etcd

import (
	"strconv"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Two counts read the same head. A restore overtakes the second, which ends before the first goes on.
func TestACountThatARestoreHasOvertakenServesNoOtherRead(t *testing.T) {
	f := open(t, Config{})
	fill := func(from, to int) (revision int64) {
		for i := from; i < to; i++ {
			revision = f.put("k"+strconv.Itoa(i), "v")
		}
		return revision
	}
	fill(0, minRememberedCount)
	backup := f.shard.backup()
	latest := fill(minRememberedCount, 2*minRememberedCount)
	count := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), CountOnly: true}
	afterNextRequest := func(do func()) {
		f.shard.intercept(func(_ *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
			f.shard.intercept(nil)
			defer do()
			return apply()
		})
	}
	sp := f.server.spaces.get(DefaultNamespace, 7)
	var got *pb.RangeResponse
	err := sp.readOnce(f.ctx, nil, func(r *reader) error {
		afterNextRequest(func() { f.shard.restore(backup) })
		f.get(count)
		bound, err := r.boundOf(latest)
		if err == nil {
			got, err = r.rangeAt(count, bound)
		}
		return err
	})
	if !overtaken(err) {
		t.Errorf("revision %d had %d keys, but its count gave %v, %v", latest, 2*minRememberedCount, got, err)
	}
}
