package job

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/tools/miructl/admin/admintest"
)

var shopHead = etcd.Prefix(keyspace.EtcdPrefix("shop")).Head()

func headAt(revision int64) []byte {
	head := etcd.NewHead(etcd.DefaultHistoryMs)
	head.Revision = revision
	return head.Encode()
}

// replaceShop makes a record the only one of the etcd.
func replaceShop(ctx context.Context, c admintest.Cluster, key, value []byte) error {
	r := &replacement{terminal: &admintest.Terminal{}, gates: c.Client, to: keyspace.Namespace{Name: "shop"}}
	r.Cluster, r.Record = c.Admin, c.Driver.Policy().Namespaces[1]
	return r.run(ctx, func(ctx context.Context, epoch uint64) error {
		outcomes, err := c.StandbyWriter(epoch).BatchWrite(ctx, client.PutOp(key, value))
		if err != nil {
			return err
		}
		return outcomes[0].Err
	})
}

// The revision is far beyond the clock, as after a jump at a wrong time.
func TestAnEtcdEndsAboveTheHeadThatItReplacesWhereverARunIsKilled(t *testing.T) {
	c, ctx, revision := admintest.New(t, withEtcd(true)), t.Context(), int64(1<<55)
	_, err := c.Put(ctx, shopHead, headAt(revision))
	check(t, err)
	for step, done := int64(1), false; !done; step++ {
		var writes atomic.Int64
		c.Stores.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			isWrite := r.GetSetGate() != nil || r.GetDeletePage() != nil || r.StandbyEpoch != 0
			return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "killed")), isWrite && writes.Add(1) >= step
		})
		done = replaceShop(ctx, c, shopHead, headAt(5)) == nil
		c.Stores.Play(nil)
		if !done {
			check(t, replaceShop(ctx, c, shopHead, headAt(5)))
		}
		got, err := c.SetEtcd(ctx, &kvpb.SetEtcdRequest{Namespace: "shop"})
		check(t, err)
		if keys := keysOf(t, c); got.Revision <= revision || len(keys) > 2 { // the head, and a timer
			t.Fatalf("step %d: revision %d follows %d, with the keys of %v", step, got.Revision, revision, keys)
		}
		if _, found, _ := c.Get(ctx, []byte("{__ns:shop__}")); found {
			t.Fatalf("step %d has left the copy of the head", step)
		}
		revision = got.Revision
	}
}

func TestAnEtcdStaysClosedWithoutAHeadAndOpensDespiteADamagedFormerOne(t *testing.T) {
	c, ctx := admintest.New(t, withEtcd(true)), t.Context()
	for _, key := range [][]byte{shopHead, keyspace.EtcdPrefix("shop")} {
		if err := replaceShop(ctx, c, key, []byte("no head")); !errors.Is(err, etcd.ErrDamaged) || c.Driver.Policy().Namespaces[1].Restoring == 0 {
			t.Errorf("the record %q leads to %v, and %v", key, err, c.Driver.Policy().Namespaces[1])
		}
		check(t, replaceShop(ctx, c, shopHead, headAt(5)))
	}
}
