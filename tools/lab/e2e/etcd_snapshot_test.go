package e2e

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/snapshot"
	"go.uber.org/zap"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
)

// The job uses the function behind `etcdctl snapshot save`.
func TestEndToEndATenantSavesASnapshotOfOneMoment(t *testing.T) {
	skipIfShort(t)
	c, dir := startEtcdTenantCluster(t, 1, 1), t.TempDir()
	tenant := func(name string) (clientv3.Config, *clientv3.Client) {
		flags := etcdFlags(c.admin("namespace create " + name + " --etcd --with-cert " + string(c.ca.Dir)))
		files := tlsconfig.Files{CA: flags["cafile"], Cert: flags["certfile"], Key: flags["keyfile"]}
		config := clientv3.Config{Endpoints: []string{flags["servers"]}, TLS: c.config(files), Logger: zap.NewNop()}
		client, err := clientv3.New(config)
		c.must(err)
		t.Cleanup(func() { client.Close() })
		return config, client
	}
	ctx, ok := t.Context(), func(_ any, err error) { t.Helper(); c.must(err) }
	config, k8s := tenant("k8s")
	lease, err := k8s.Grant(ctx, 3600)
	c.must(err)
	for i := range 40 {
		ok(k8s.Put(ctx, fmt.Sprint("key", i), strings.Repeat("v", i*20_000), clientv3.WithLease(lease.ID*clientv3.LeaseID(i%2))))
	}
	writing, stop := context.WithCancel(ctx)
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	writer.Go(func() {
		for i := 0; writing.Err() == nil; i++ {
			_, _ = k8s.Txn(writing).Then(clientv3.OpPut(fmt.Sprint("key", 2*(i%20)), "new"), clientv3.OpPut("count", fmt.Sprint(i))).Commit()
		}
	})
	ok(k8s.Put(ctx, "count", "none"))
	file := filepath.Join(dir, "k8s.db")
	ok(snapshot.SaveWithVersion(ctx, zap.NewNop(), config, file))
	stop()

	_, copied := tenant("copy")
	c.admin("import etcd --namespace copy --snapshot-file " + file)
	got, err := copied.Get(ctx, "", clientv3.WithPrefix())
	c.must(err)
	var revision int64
	for _, kv := range got.Kvs {
		revision = max(revision, kv.ModRevision)
	}
	want, err := k8s.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(revision))
	c.must(err)
	if fmt.Sprint(got.Kvs) != fmt.Sprint(want.Kvs) || len(got.Kvs) != 41 {
		t.Errorf("the %d keys of the snapshot differ from those of revision %d", len(got.Kvs), revision)
	}
	if l, err := copied.TimeToLive(ctx, lease.ID, clientv3.WithAttachedKeys()); err != nil || l.GrantedTTL != 3600 || len(l.Keys) != 20 {
		t.Errorf("the lease is %+v: %v", l, err)
	}
}
