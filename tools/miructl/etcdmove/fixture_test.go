package etcdmove

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/shard/etcdfile"
	"github.com/miruvor/miruvor/shard/write"
	"github.com/miruvor/miruvor/tools/miructl/admin/admintest"
	"github.com/miruvor/miruvor/tools/miructl/exit"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

func must[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// member is a real etcd.
type member struct {
	*clientv3.Client
	t   *testing.T
	dir string
	tls *tls.Config
}

// startMember begins with the database of a snapshot, unless that is nil. Its clients need TLS.
func startMember(t *testing.T, snapshot []byte) member {
	t.Helper()
	ports, config := must[[]int](t)(listen.FreePorts(2)), embed.NewConfig()
	config.Dir, config.UnsafeNoFsync, config.TickMs, config.ElectionMs, config.BcryptCost = t.TempDir(), true, 10, 100, 4
	config.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	config.ListenClientUrls = []url.URL{{Scheme: "https", Host: fmt.Sprintf("127.0.0.1:%d", ports[0])}}
	config.ListenPeerUrls = []url.URL{{Scheme: "http", Host: fmt.Sprintf("127.0.0.1:%d", ports[1])}}
	config.AdvertiseClientUrls, config.AdvertisePeerUrls = config.ListenClientUrls, config.ListenPeerUrls
	authority := tlstest.NewAuthority(t)
	node := authority.Node(t)
	config.ClientTLSInfo = transport.TLSInfo{CertFile: node.Cert, KeyFile: node.Key}
	config.InitialCluster, config.EnableGRPCGateway = config.InitialClusterFromName(config.Name), false
	m := member{t: t, dir: filepath.Join(config.Dir, "member", "snap"), tls: must[*tls.Config](t)(authority.Anonymous().ClientConfig())}
	if snapshot != nil {
		must[any](t)(nil, os.MkdirAll(m.dir, 0o700))
		must[any](t)(nil, os.WriteFile(filepath.Join(m.dir, "db"), snapshot[:len(snapshot)-sha256.Size], 0o600))
	}
	t.Cleanup(must[*embed.Etcd](t)(embed.StartEtcd(config)).Close)
	m.Client = must[*clientv3.Client](t)(clientv3.New(clientv3.Config{Endpoints: []string{config.ListenClientUrls[0].Host}, TLS: m.tls, Logger: zap.NewNop()}))
	t.Cleanup(func() { m.Close() })
	return m
}

func (m member) source() Members { return m.sourceAs("", "") }

func (m member) sourceAs(user, password string) Members {
	source := importer.NewEtcd(importer.Connection{Addrs: m.Endpoints(), TLS: m.tls, User: user, Password: password, Timeout: time.Minute})
	m.t.Cleanup(source.Close)
	return Members{source}
}

func (m member) snapshot() []byte {
	stream := must[*clientv3.SnapshotResponse](m.t)(m.SnapshotWithVersion(m.t.Context())).Snapshot
	defer stream.Close()
	return must[[]byte](m.t)(io.ReadAll(stream))
}

// state lists the keys and leases as the member serves them.
func (m member) state() (lines []string, revision int64) {
	ctx := m.t.Context()
	all := must[*clientv3.GetResponse](m.t)(m.Get(ctx, "", clientv3.WithPrefix()))
	for _, kv := range all.Kvs {
		lines = append(lines, kv.String())
	}
	for _, lease := range must[*clientv3.LeaseLeasesResponse](m.t)(m.Leases(ctx)).Leases {
		l := must[*clientv3.LeaseTimeToLiveResponse](m.t)(m.TimeToLive(ctx, lease.ID, clientv3.WithAttachedKeys()))
		lines = append(lines, fmt.Sprint("lease ", l.ID, l.GrantedTTL, len(l.Keys)))
	}
	slices.Sort(lines)
	return lines, all.Header.Revision
}

// cluster has the empty etcd k8s, and the plain namespace shop.
type cluster struct {
	admintest.Cluster
	t    *testing.T
	keys etcd.Prefix
}

func newCluster(t *testing.T) cluster {
	t.Helper()
	c := admintest.New(t, &pdpb.AccessPolicy{Namespaces: []*pdpb.Namespace{
		{Name: "k8s", Id: 1, Etcd: true}, {Name: "shop", Id: 2}, {Name: "tiny", Id: 3, Etcd: true, Quota: &pdpb.Quota{StorageBytes: 10}},
	}})
	must[any](t)(c.SetEtcd(t.Context(), &kvpb.SetEtcdRequest{Namespace: "k8s", Create: true}))
	return cluster{c, t, keyspace.EtcdPrefix("k8s")}
}

func (c cluster) newImport() *Import {
	return &Import{Cluster: c.Admin, Terminal: &admintest.Terminal{}, Namespace: "k8s"}
}

func (c cluster) load(from Source) Moved {
	c.t.Helper()
	r := c.newImport()
	r.Replace, r.Confirmed, r.Shortfalls = true, true, exit.Shortfalls{Allowed: true, Warnf: r.Terminal.Warnf}
	return must[Moved](c.t)(r.Run(c.t.Context(), from))
}

func (c cluster) export() ([]byte, Moved) {
	c.t.Helper()
	r := Export{Cluster: c.Admin, Terminal: &admintest.Terminal{}, Namespace: "k8s", Path: filepath.Join(c.t.TempDir(), "snapshot")}
	moved := must[Moved](c.t)(r.Run(c.t.Context()))
	return must[[]byte](c.t)(os.ReadFile(r.Path)), moved
}

func (c cluster) compare(with Source) Compared {
	c.t.Helper()
	r := Compare{Cluster: c.Admin, Terminal: &admintest.Terminal{}, Namespace: "k8s", Show: 10}
	return must[Compared](c.t)(r.Run(c.t.Context(), with))
}

// send runs a command as a router does for a client.
func (c cluster) send(command etcd.Command) etcd.Outcome {
	c.t.Helper()
	response := c.Stores.Inspect(c.Stores.ShardOf(string(c.keys.Head())), write.Etcd(c.keys.Head(), command.Encode(), 0))
	return must[etcd.Outcome](c.t)(etcd.DecodeOutcome(response.GetGeneric().GetText()))
}

func (c cluster) head() etcd.Head {
	return must[etcd.Head](c.t)(newNamespace(c.Admin, c.Client, "k8s").head(c.t.Context()))
}

func fileOf(t *testing.T, data []byte) File {
	path := filepath.Join(t.TempDir(), "etcd.db")
	must[any](t)(nil, os.WriteFile(path, data, 0o600))
	return File{Path: path}
}

func pipeOf(data []byte) File { return File{Path: "-", Stdin: bytes.NewReader(data)} }

func withChecksum(database []byte) []byte {
	sum := sha256.Sum256(database)
	return slices.Concat(database, sum[:])
}

// built returns a snapshot with buckets that the callback fills.
func built(t *testing.T, fill func(put func(bucket string, key, value []byte))) []byte {
	path := filepath.Join(t.TempDir(), "db")
	db := must[*bolt.DB](t)(bolt.Open(path, 0o600, &bolt.Options{NoSync: true, NoGrowSync: true, PageSize: pageBytes}))
	must[any](t)(nil, db.Update(func(tx *bolt.Tx) error {
		fill(func(bucket string, key, value []byte) {
			must[any](t)(nil, must[*bolt.Bucket](t)(tx.CreateBucketIfNotExists([]byte(bucket))).Put(key, value))
		})
		return nil
	}))
	db.Close()
	return withChecksum(must[[]byte](t)(os.ReadFile(path)))
}

// snapshotOf has the keys, which must be in the order of their revisions, and leases with their TTLs.
func snapshotOf(t *testing.T, ttls map[int64]int64, kvs ...*mvccpb.KeyValue) []byte {
	return built(t, func(put func(string, []byte, []byte)) {
		put(etcdfile.MetaBucket, []byte(storageVersion), []byte("3.6.0"))
		put(etcdfile.KeyBucket, etcdfile.ChangeKey(1, 0), nil) // as after --bump-revision
		put(etcdfile.LeaseBucket, []byte{0}, nil)
		for id, ttl := range ttls {
			put(etcdfile.LeaseBucket, fmt.Append(nil, id), must[[]byte](t)(proto.Marshal(&leasepb.Lease{ID: id, TTL: ttl})))
		}
		for i, kv := range kvs {
			put(etcdfile.KeyBucket, etcdfile.ChangeKey(kv.ModRevision, int64(i)), must[[]byte](t)(proto.Marshal(kv)))
		}
	})
}

func key(name string, revision, lease int64) *mvccpb.KeyValue {
	return &mvccpb.KeyValue{Key: []byte(name), Value: []byte("v"), CreateRevision: 2, ModRevision: revision, Version: 3, Lease: lease}
}
