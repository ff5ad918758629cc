package importer

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/shard/command"
)

// startEtcd starts a member with TLS and the keys k/00 to k/99.
func startEtcd(t *testing.T) (Connection, *clientv3.Client) {
	t.Helper()
	ports, authority := check[[]int](t)(listen.FreePorts(2)), tlstest.NewAuthority(t)
	node, config := authority.Node(t), embed.NewConfig()
	config.Dir, config.UnsafeNoFsync, config.BcryptCost, config.TickMs, config.ElectionMs = t.TempDir(), true, 4, 10, 100
	config.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	config.ListenClientUrls, config.ListenPeerUrls = []url.URL{{Scheme: "https", Host: loopback(ports[0])}}, []url.URL{{Scheme: "http", Host: loopback(ports[1])}}
	config.AdvertiseClientUrls, config.AdvertisePeerUrls = config.ListenClientUrls, config.ListenPeerUrls
	config.InitialCluster, config.EnableGRPCGateway = config.InitialClusterFromName(config.Name), false
	config.ClientTLSInfo = transport.TLSInfo{CertFile: node.Cert, KeyFile: node.Key}
	t.Cleanup(check[*embed.Etcd](t)(embed.StartEtcd(config)).Close)

	c := Connection{Addrs: []string{loopback(ports[0])}, Timeout: timeout, TLS: check[*tls.Config](t)(authority.Anonymous().ClientConfig())}
	admin := check[*clientv3.Client](t)(clientv3.New(clientv3.Config{Endpoints: c.Addrs, TLS: c.TLS, Logger: zap.NewNop()}))
	t.Cleanup(func() { admin.Close() })
	var puts []clientv3.Op
	for i := range 100 {
		puts = append(puts, clientv3.OpPut(fmt.Sprintf("k/%02d", i), "old"))
	}
	check[any](t)(admin.Txn(t.Context()).Then(puts...).Commit())
	return c, admin
}

func TestEtcdIsReadWithLeasesAndUsers(t *testing.T) {
	c, admin := startEtcd(t)
	ctx, ok := t.Context(), check[any](t)
	lease := check[*clientv3.LeaseGrantResponse](t)(admin.Grant(ctx, 3600))
	ok(admin.Put(ctx, "\x00lock", "", clientv3.WithLease(lease.ID)))
	ok(admin.Put(ctx, "\xff\xff", "last"))
	ok(admin.Put(ctx, strings.Repeat("x", command.MaxKey+1), "1"))
	source := NewEtcd(c)
	got := take(t, source, "")
	if len(got.keys) != 102 || got.Keys != 102 || got.Expiring != 1 || got.Revision != 5 || string(got.keys["\xff\xff"].Value) != "last" {
		t.Errorf("%d keys; %+v", len(got.keys), got.Summary)
	}
	got.expectTTL(t, "\x00lock", time.Hour)
	got.expectOmitted(t, map[string]int64{"key over 4 KiB": 1})
	expectChanged(t, source, false)
	ok(admin.Put(ctx, "late", "1"))
	expectChanged(t, source, true)

	for _, name := range []string{"root", "ann"} {
		ok(admin.UserAdd(ctx, name, "s3cret"))
		ok(admin.RoleAdd(ctx, name))
		ok(admin.UserGrantRole(ctx, name, name))
	}
	ok(admin.RoleGrantPermission(ctx, "ann", "k/", "k0", clientv3.PermissionType(clientv3.PermRead)))
	ok(admin.AuthEnable(ctx))
	expectRefusal(t, NewEtcd(c), "check --source-user")
	c.User, c.Password = "ann", "s3cret2"
	expectRefusal(t, NewEtcd(c), "check --source-user")
	c.Password = "s3cret"
	expectRefusal(t, NewEtcd(c), "must be able to read all keys")
	source = NewEtcd(c)
	if got := take(t, source, "k/"); got.Keys != 100 {
		t.Errorf("the prefix has %d keys", got.Keys)
	}
	expectChanged(t, source, false)
}

// onWrite calls a function when a list of omissions is written to.
type onWrite func()

func (f onWrite) Write(text []byte) (int, error) {
	f()
	return len(text), nil
}

func TestEtcdIsReadAtOneRevision(t *testing.T) {
	c, admin := startEtcd(t)
	ctx, ok := t.Context(), check[any](t)
	// The first page has an omission that exceeds the list's buffer, which lets the test act between pages.
	ok(admin.Put(ctx, strings.Repeat("a", 2*command.MaxKey), "1"))
	read := func(list io.Writer) (*Dataset, error) {
		source := NewEtcd(c)
		defer source.Close()
		return Take(ctx, source, "", list, new(atomic.Int64))
	}
	s := check[*Dataset](t)(read(onWrite(func() { ok(admin.Delete(ctx, "k/5", clientv3.WithPrefix())) })))
	defer s.Close()
	if s.Keys != 100 {
		t.Errorf("%d keys: a later deletion was seen", s.Keys)
	}

	_, err := read(onWrite(func() {
		put := check[*clientv3.PutResponse](t)(admin.Put(ctx, "k/00", "new"))
		ok(admin.Compact(ctx, put.Header.Revision))
	}))
	if err == nil || !strings.Contains(err.Error(), "automatic compaction") {
		t.Errorf("after a compaction: %v", err)
	}
}
