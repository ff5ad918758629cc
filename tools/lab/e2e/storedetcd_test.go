package e2e

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	storedEtcd      = "stored-etcd"
	storedEtcdLease = 100 * 365 * 24 * 60 * 60 // seconds
)

// withStoredEtcd runs a router for the stored etcd while a function uses it.
func (c *cluster) withStoredEtcd(use func(context.Context, *clientv3.Client)) {
	c.t.Helper()
	router, addr := newRouter(c.t, filepath.Join(c.t.TempDir(), "router"), c.pd.addr), planner(c.t).NewAddr()
	router.spec.Args = append(router.spec.Args, "--etcd-addr="+addr, "--etcd-namespace="+storedEtcd)
	router.start()
	defer router.stop()
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{addr}, Logger: zap.NewNop()})
	if err != nil {
		c.t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Minute)
	defer cancel()
	eventually(c.t, time.Minute, "the stored etcd", func() error {
		_, err := client.Get(ctx, "a")
		return err
	})
	use(ctx, client)
}

// storeEtcd leaves every kind of an etcd's records, and a compaction whose trimming has not begun.
func (c *cluster) storeEtcd() {
	c.t.Helper()
	c.ctl("namespace", "create", storedEtcd, "--etcd")
	c.withStoredEtcd(func(ctx context.Context, client *clientv3.Client) {
		lease, err := client.Grant(ctx, storedEtcdLease)
		expectNoError(c.t, err)
		for _, op := range []clientv3.Op{
			clientv3.OpPut("a", "old"),
			clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpPut("b", "leased", clientv3.WithLease(lease.ID)), clientv3.OpPut("c", "deleted")}, nil),
			clientv3.OpPut("a", "new"),
			clientv3.OpDelete("c"),
		} {
			_, err := client.Do(ctx, op)
			expectNoError(c.t, err)
		}
		_, err = client.Compact(ctx, 3)
		expectNoError(c.t, err)
	})
}

// expectStoredEtcd checks what storeEtcd has left, and revokes its lease.
func (c *cluster) expectStoredEtcd() {
	c.t.Helper()
	c.withStoredEtcd(func(ctx context.Context, client *clientv3.Client) {
		expectKeys := func(want string) *clientv3.GetResponse {
			all, err := client.Get(ctx, "", clientv3.WithPrefix())
			expectNoError(c.t, err)
			got := "keys"
			for _, kv := range all.Kvs {
				got += fmt.Sprintf(", %s=%s from %d to %d", kv.Key, kv.Value, kv.CreateRevision, kv.ModRevision)
			}
			if got != want {
				c.t.Fatalf("the stored etcd has %s, want %s", got, want)
			}
			return all
		}
		all := expectKeys("keys, a=new from 2 to 4, b=leased from 3 to 3")
		if all.Header.Revision != 5 && all.Header.Revision < 1<<28 { // From level 16 on, the start makes it skip.
			c.t.Fatalf("the stored etcd has revision %d", all.Header.Revision)
		}
		_, err := client.Revoke(ctx, clientv3.LeaseID(all.Kvs[1].Lease))
		expectNoError(c.t, err)
		if after := expectKeys("keys, a=new from 2 to 4").Header.Revision; after != all.Header.Revision+1 {
			c.t.Fatalf("the revocation takes the revision from %d to %d", all.Header.Revision, after)
		}
	})
}

func expectNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
