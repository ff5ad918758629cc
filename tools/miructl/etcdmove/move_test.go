package etcdmove

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/testutil/fsynctest"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/shard/etcdfile"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/admin/admintest"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// startUsedMember has 303 keys and 2 leases, and a history that is partly compacted.
func startUsedMember(t *testing.T) member {
	m, ctx, ok := startMember(t, nil), t.Context(), must[any](t)
	lease := must[*clientv3.LeaseGrantResponse](t)(m.Grant(ctx, 3600))
	ok(m.Grant(ctx, 7200))
	for round := range 4 {
		var puts []clientv3.Op
		for i := range 100 {
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("k/%03d", (round*100+i*7%100)%300), strings.Repeat("v", round*i)))
		}
		ok(m.Txn(ctx).Then(puts...).Commit())
	}
	ok(m.Compact(ctx, 4, clientv3.WithCompactPhysical()))
	for _, name := range []string{"\x00", "\xff\xff", "again", "gone", strings.Repeat("x", 40_000)} {
		ok(m.Put(ctx, name, "first", clientv3.WithLease(lease.ID)))
	}
	ok(m.Delete(ctx, "again"))
	ok(m.Put(ctx, "again", ""))
	ok(m.Delete(ctx, "x", clientv3.WithPrefix()))
	ok(m.Delete(ctx, "gone"))
	return m
}

func TestAnEtcdMovesInAndOutUnchanged(t *testing.T) {
	original := startUsedMember(t)
	want, revision := original.state()
	for name, source := range map[string]func() Source{
		"members": func() Source { return original.source() },
		"file":    func() Source { return fileOf(t, original.snapshot()) },
	} {
		c := newCluster(t)
		in := must[Moved](t)(c.newImport().Run(t.Context(), source()))
		if in.Keys != 303 || in.Leases != 2 || in.Revision != revision || in.NewRevision <= revision || in.NewRevision != c.head().Revision || in.SourceChanged {
			t.Errorf("%s: imported %+v", name, in)
		}
		if got := c.compare(source()); got.Keys != 303 || got.Leases != 2 || got.Differences+got.EndedKeys+int64(got.EndedLeases) != 0 {
			t.Errorf("%s: compared %+v", name, got)
		}
		snapshot, out := c.export()
		restored := startMember(t, snapshot)
		got, last := restored.state()
		if !slices.Equal(got, want) || last != out.NewRevision || last < in.NewRevision+exportJump {
			t.Errorf("%s: after %+v, etcd has the revision %d and\n%.2000q, want\n%.2000q", name, out, last, got, want)
		}
		if _, err := restored.Get(t.Context(), "again", clientv3.WithRev(last-1)); !errors.Is(err, rpctypes.ErrCompacted) {
			t.Errorf("%s: a read before the export's revision: %v", name, err)
		}
		if back := c.load(pipeOf(snapshot)); back.Keys != 303 || back.NewRevision <= last {
			t.Errorf("%s: the export was imported as %+v", name, back)
		}
	}
}

func TestTheRevisionOfACompactedDeletionIsNotForgotten(t *testing.T) {
	const revision = 1 << 55 // far beyond the clock
	snapshot := built(t, func(put func(string, []byte, []byte)) {
		put(etcdfile.MetaBucket, []byte(etcdfile.ScheduledCompaction), etcdfile.ChangeKey(revision, 0))
		put(etcdfile.KeyBucket, etcdfile.ChangeKey(1, 0), nil)
		put(etcdfile.LeaseBucket, []byte{0}, nil)
	})
	c := newCluster(t)
	first := c.load(pipeOf(snapshot))
	if first.Revision != revision || first.NewRevision <= revision {
		t.Errorf("imported %+v", first)
	}
	if second := c.load(pipeOf(snapshotOf(t, nil))); second.NewRevision <= first.NewRevision {
		t.Errorf("a further import has gone back to %d", second.NewRevision)
	}
}

func TestImportedKeysChangeAndExpireLikeOthers(t *testing.T) {
	c := newCluster(t)
	must[any](t)(c.SetEtcd(t.Context(), &kvpb.SetEtcdRequest{Namespace: "k8s", HistoryMs: 5000}))
	source := snapshotOf(t, map[int64]int64{-7: 3600}, key("a", 5, -7), key("b", 5, -7), key("orphan", 6, 99), key("put", 7, -7))
	c.load(pipeOf(source))
	put := c.send(etcd.Command{Kind: etcd.Transact, Txn: etcd.Txn{Then: []etcd.Op{{Kind: etcd.Put, Span: etcd.Span{Key: []byte("put")}}}}})
	c.Stores.Advance(30 * time.Minute)
	if _, moved := c.export(); moved.Keys != 4 || moved.Leases != 1 {
		t.Errorf("before the lease's end there is %+v", moved)
	}
	c.Stores.Advance(time.Hour)
	snapshot, moved := c.export()
	var got []string
	must[any](t)(readAll(t.Context(), &admintest.Terminal{}, pipeOf(snapshot), func(kv *mvccpb.KeyValue) error {
		got = append(got, fmt.Sprint(string(kv.Key), " ", kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease))
		return nil
	}))
	if want := []string{fmt.Sprint("put 2 ", put.Revision, 4, 0), "orphan 2 6 3 0"}; !slices.Equal(got, want) || moved.Leases != 0 || c.head().HistoryMs != 5000 {
		t.Errorf("got %q and %+v, want %q; the head is %+v", got, moved, want, c.head())
	}
}

// onRead acts when a source has begun to add its keys.
type onRead struct {
	Source
	act func()
}

func (s onRead) read(ctx context.Context, terminal admin.Terminal, to *contents) error {
	visit, act := to.visit, sync.OnceFunc(s.act)
	to.visit = func(kv *mvccpb.KeyValue) error {
		act()
		return visit(kv)
	}
	return s.Source.read(ctx, terminal, to)
}

func TestAnExportHasOneMoment(t *testing.T) {
	c := newCluster(t)
	source := snapshotOf(t, map[int64]int64{7: 3600}, key("a", 5, 0), key("b", 6, 7))
	c.load(pipeOf(source))
	r := Export{Path: filepath.Join(t.TempDir(), "snapshot")}
	revoked := false
	from := newNamespace(c.Admin, c.Client, "k8s")
	r.Terminal = onStep{&admintest.Terminal{}, func() { revoked = c.send(etcd.Command{Kind: etcd.Revoke, Lease: 7}).Refusal == 0 }}
	if moved := must[Moved](t)(r.run(t.Context(), from)); !revoked || moved.Keys != 2 || moved.Leases != 1 || moved.Check() != nil {
		t.Errorf("exported %+v", moved)
	}
	_, err := r.run(t.Context(), from)
	admintest.ExpectExit(t, err, exit.CodeNo, "exists already")
}

// onStep acts when reading begins.
type onStep struct {
	*admintest.Terminal
	act func()
}

func (s onStep) BeginStep(string, int64, func() int64) func() {
	s.act()
	return func() {}
}

func TestAnExportIsSyncedBeforeItGetsItsName(t *testing.T) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		r := Export{Terminal: &admintest.Terminal{}, Path: disk.Path("snapshot")}
		c := newCluster(t)
		must[Moved](t)(r.run(t.Context(), newNamespace(c.Admin, c.Client, "k8s")))
		disk.WantSyncs("snapshot.*.part")
		disk.WantDurable("snapshot")
	})
}

func TestAnExportOfADamagedNamespaceLeavesNoFile(t *testing.T) {
	c, dir := newCluster(t), t.TempDir()
	c.load(pipeOf(snapshotOf(t, nil, key("a", 5, 0))))
	must[any](t)(c.Delete(t.Context(), c.keys.Change(etcd.Position{Revision: 5})))
	r := Export{Cluster: c.Admin, Terminal: &admintest.Terminal{}, Namespace: "k8s", Path: filepath.Join(dir, "snapshot")}
	if _, err := r.Run(t.Context()); !errors.Is(err, etcd.ErrDamaged) || len(must[[]os.DirEntry](t)(os.ReadDir(dir))) > 0 {
		t.Errorf("the export has ended with %v, or left a file", err)
	}
}

func TestAKeyWhoseLeaseEndsDuringTheImportIsLeftOut(t *testing.T) {
	m, ctx, ok := startMember(t, nil), t.Context(), must[any](t)
	ok(m.Put(ctx, "a", ""))
	to := &contents{ttls: map[int64]int64{}, counted: map[int64]int64{}, visit: func(*mvccpb.KeyValue) error { return nil }}
	source := m.source()
	ok(nil, source.Connect(ctx))
	for _, revoke := range []bool{true, false} {
		lease := must[*clientv3.LeaseGrantResponse](t)(m.Grant(ctx, 3600))
		ok(m.Put(ctx, "lock", "", clientv3.WithLease(lease.ID)))
		kv := must[*clientv3.GetResponse](t)(m.Get(ctx, "lock")).Kvs[0]
		if revoke {
			ok(m.Revoke(ctx, lease.ID))
		}
		ok(nil, source.addWithNewLease(ctx, kv, to))
		if (to.Keys == 0) != revoke || to.hasLease(int64(lease.ID)) == revoke || to.orphans > 0 {
			t.Errorf("revoked %v: it has %d keys and the leases %v", revoke, to.Keys, to.ttls)
		}
	}
	moved := newCluster(t).load(onRead{m.source(), func() { ok(m.Put(ctx, "late", "")) }})
	if moved.Keys != 2 || !moved.SourceChanged {
		t.Errorf("imported %+v", moved)
	}
}

func TestAnImportRefusesWhatItWouldDestroyOrCannotHold(t *testing.T) {
	source := snapshotOf(t, nil, key("new", 5, 0))
	long := key(strings.Repeat("k", etcd.MaxKey+1), 5, 0)
	for want, prepare := range map[string]func(c cluster, r *Import) Source{
		"namespace create none --etcd": func(_ cluster, r *Import) Source { r.Namespace = "none"; return pipeOf(source) },
		"shop is no etcd":              func(_ cluster, r *Import) Source { r.Namespace = "shop"; return pipeOf(source) },
		"quota is 10 B":                func(_ cluster, r *Import) Source { r.Namespace = "tiny"; return pipeOf(source) },
		"longer than 3968 bytes":       func(cluster, *Import) Source { return pipeOf(snapshotOf(t, nil, long)) },
		"has the key old": func(c cluster, _ *Import) Source {
			c.load(pipeOf(snapshotOf(t, nil, key("old", 5, 0))))
			return pipeOf(source)
		},
		"of another protocol": func(c cluster, _ *Import) Source {
			must[any](t)(c.Put(t.Context(), append(keyspace.Namespace{Name: "k8s"}.Prefix(), "0:k"...), nil))
			return pipeOf(source)
		},
		"has the lease 0000000000000009": func(c cluster, _ *Import) Source {
			return onRead{pipeOf(source), func() { c.send(etcd.Command{Kind: etcd.Grant, Lease: 9, TTL: 3600}) }}
		},
	} {
		c := newCluster(t)
		r := c.newImport()
		from := prepare(c, r)
		before := c.Driver.Policy().Revision
		_, err := r.Run(t.Context(), from)
		admintest.ExpectExit(t, err, exit.CodeNo, want)
		if c.Driver.Policy().Revision != before {
			t.Errorf("%s: the replacement has begun", want)
		}
	}
	c := newCluster(t)
	r := c.newImport()
	r.Replace = true
	_, err := r.Run(t.Context(), pipeOf(source))
	admintest.ExpectExit(t, err, exit.CodeUsage, "not confirmed: replace k8s")
	r.DryRun = true
	if moved := must[Moved](t)(r.Run(t.Context(), pipeOf(source))); moved.Keys != 1 || c.head().Revision != 1 {
		t.Errorf("a dry run has led to %+v and %+v", moved, c.head())
	}
}

func TestAnImportKeepsAWriteThatComesJustBeforeTheNamespaceIsClosed(t *testing.T) {
	c, source := newCluster(t), snapshotOf(t, nil, key("new", 5, 0))
	late := sync.OnceValue(func() etcd.Outcome { return c.put("late") })
	c.Driver.OnChange(func(string) error { late(); return nil })
	_, err := c.newImport().Run(t.Context(), pipeOf(source))
	admintest.ExpectExit(t, err, exit.CodeNo, "nothing was imported: namespace k8s is not empty, but has the key late")
	if next := c.put("next"); next.Revision != late().Revision+1 {
		t.Errorf("%+v has followed %+v", next, late())
	}
	if _, moved := c.export(); moved.Keys != 2 {
		t.Errorf("the namespace has %+v", moved)
	}
}

func TestAnImportCanBeInterruptedAtEachRequestAndRepeated(t *testing.T) {
	slowtest.Skip(t)
	former := snapshotOf(t, map[int64]int64{1: 3600}, key("old", 5, 1))
	source := snapshotOf(t, map[int64]int64{2: 3600}, key("a", 5, 2), key("b", 6, 0))
	c, closed := newCluster(t), 0
	must[any](t)(c.SetEtcd(t.Context(), &kvpb.SetEtcdRequest{Namespace: "k8s", HistoryMs: 5000}))
	for step := int64(1); ; step++ {
		c.load(pipeOf(former))
		ctx, interrupt := context.WithCancel(t.Context())
		var requests atomic.Int64
		c.Stores.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
			if requests.Add(1) == step {
				interrupt()
			}
			return nil, false
		})
		r := c.newImport()
		r.Replace, r.Confirmed = true, true
		_, err := r.Run(ctx, pipeOf(source))
		c.Stores.Play(nil)
		finished := ctx.Err() == nil
		interrupt()
		if c.Driver.Policy().Namespaces[0].Restoring != 0 {
			closed++
			_, err := (&Export{Cluster: c.Admin, Terminal: &admintest.Terminal{}, Namespace: "k8s", Path: filepath.Join(t.TempDir(), "f")}).Run(t.Context())
			admintest.ExpectExit(t, err, exit.CodeNo, "being restored or imported")
			c.load(pipeOf(source))
		} else if err != nil && strings.HasPrefix(err.Error(), "nothing was imported") {
			expectEqual(t, step, c.compare(pipeOf(former)))
			continue
		}
		expectEqual(t, step, c.compare(pipeOf(source)))
		if got := c.head().HistoryMs; got != 5000 {
			t.Fatalf("step %d: the history has become %d ms", step, got)
		}
		if finished {
			break
		}
	}
	if closed < 5 {
		t.Errorf("only %d interruptions were within the replacement", closed)
	}
}

func expectEqual(t *testing.T, step int64, got Compared) {
	t.Helper()
	if got.Differences > 0 || got.EndedLeases > 0 {
		t.Fatalf("step %d: %+v", step, got)
	}
}

func TestCompareFindsEachKindOfDifference(t *testing.T) {
	c := newCluster(t)
	ours := []*mvccpb.KeyValue{
		key("value", 5, 0), key("mod", 5, 0), key("create", 5, 0), key("version", 5, 0), key("lease", 5, 1), key("same", 5, 2),
		key("surplus", 5, 1), key("ended there", 5, 3),
	}
	c.load(pipeOf(snapshotOf(t, map[int64]int64{1: 3600, 2: 3600, 3: 3600}, ours...)))
	theirs := append(slices.Clone(ours[:6]), key("missing", 5, 1), key("ended here", 5, 4))
	theirs[0].Value, theirs[1].ModRevision, theirs[2].CreateRevision, theirs[3].Version, theirs[4].Lease = []byte("w"), 4, 3, 9, 2
	got := c.compare(pipeOf(snapshotOf(t, map[int64]int64{1: 3600, 2: 3601, 4: 3600}, theirs...)))
	var lines []string
	for _, d := range got.Shown {
		lines = append(lines, d.Key+d.Lease+" "+d.Problem)
	}
	slices.Sort(lines)
	want := []string{
		"0000000000000002 has a TTL of 3600 s instead of 3601 s", "create has the create_revision 2 instead of 3",
		"lease has the lease 0000000000000001 instead of 0000000000000002", "missing is missing in the namespace",
		"mod has the mod_revision 5 instead of 4", "surplus is only in the namespace", "value has another value", "version has the version 3 instead of 9",
	}
	if !slices.Equal(lines, want) || got.Differences != 8 || got.Keys != 10 || got.Leases != 4 || got.EndedLeases != 2 || got.EndedKeys != 2 {
		t.Errorf("got %+v", got)
	}
}

func TestCompareExcusesNoLeaseThatWasGrantedAfterTheImport(t *testing.T) {
	m, c, ctx := startMember(t, nil), newCluster(t), t.Context()
	c.load(m.source())
	lease := must[*clientv3.LeaseGrantResponse](t)(m.Grant(ctx, 3600))
	must[any](t)(m.Put(ctx, "there", "", clientv3.WithLease(lease.ID)))
	c.send(etcd.Command{Kind: etcd.Grant, Lease: 9, TTL: 3600})
	c.send(etcd.Command{Kind: etcd.Transact, Txn: etcd.Txn{Then: []etcd.Op{{Kind: etcd.Put, Span: etcd.Span{Key: []byte("here")}, Lease: 9}}}})
	if got := c.compare(m.source()); got.Differences != 2 || got.EndedKeys != 0 {
		t.Errorf("got %+v", got)
	}
}
