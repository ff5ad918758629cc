package etcdcompare

import (
	"errors"
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// QuotaBytes is the quota of storage that [Server.OutliveFullQuota] fills.
const QuotaBytes = 4 << 20

// RecordFullQuota returns what [Server.OutliveFullQuota] gives for an embedded etcd. It takes real time.
func RecordFullQuota(t testing.TB) Survivors {
	server, stop := startEtcd(t, QuotaBytes)
	defer stop()
	return server.OutliveFullQuota(t)
}

// OutliveFullQuota is like [Server.Outlive], but a writer fills the quota and keeps it full for longer than the leases' TTL.
func (s Server) OutliveFullQuota(t testing.TB) Survivors {
	const pause = 100 * time.Millisecond
	kv, put := pb.NewKVClient(s.Routers[0]), &pb.PutRequest{Value: make([]byte, QuotaBytes/16)}
	return s.Outlive(t, func() {
		refused := 0
		for i := range int(2 * ownerTTL / pause) {
			put.Key = fmt.Append(nil, "filler/", i)
			if _, err := kv.Put(t.Context(), put); errors.Is(rpctypes.Error(err), rpctypes.ErrNoSpace) {
				refused++
			}
			time.Sleep(pause) // paces the writer
		}
		if time.Duration(refused)*pause < ownerTTL {
			t.Errorf("the quota has refused only %d puts", refused)
		}
	})
}
