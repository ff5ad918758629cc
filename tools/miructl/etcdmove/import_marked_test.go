package etcdmove

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/admin/admintest"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func (c cluster) put(name string) etcd.Outcome {
	return c.send(etcd.Command{Kind: etcd.Transact, Txn: etcd.Txn{Then: []etcd.Op{{Kind: etcd.Put, Span: etcd.Span{Key: []byte(name)}}}}})
}

func (c cluster) isMarked() bool { return c.Driver.Policy().Namespaces[0].Restoring != 0 }

// interrupt ends an import at a request to a store, counted from the namespace's mark. It reports whether that was reached.
func (c cluster) interrupt(source []byte, step int64) bool {
	ctx, interrupt := context.WithCancel(c.t.Context())
	defer interrupt()
	var requests atomic.Int64
	c.Stores.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
		if c.isMarked() && requests.Add(1) == step {
			interrupt()
		}
		return nil, false
	})
	defer c.Stores.Play(nil)
	_, _ = c.newImport().Run(ctx, pipeOf(source))
	return ctx.Err() != nil
}

func TestARepeatedImportKeepsAWriteThatCameJustBeforeTheNamespaceWasClosed(t *testing.T) {
	c, source := newCluster(t), snapshotOf(t, nil, key("new", 5, 0))
	c.Driver.OnChange(func(string) error { c.put("late"); return nil })
	if !c.interrupt(source, 1) || !c.isMarked() {
		t.Fatal("the import was not interrupted behind its mark")
	}
	c.Driver.OnChange(func(string) error { return nil })
	_, err := c.newImport().Run(t.Context(), pipeOf(source))
	admintest.ExpectExit(t, err, exit.CodeNo, "has the key late")
	if _, moved := c.export(); moved.Keys != 1 {
		t.Errorf("the namespace serves %+v", moved)
	}
}

func TestAnImportLeavesTheKeysOfAnUnfinishedRestoreClosed(t *testing.T) {
	c := newCluster(t)
	c.load(pipeOf(snapshotOf(t, nil, key("restored", 5, 0))))
	head := c.head()
	must[any](t)(c.Put(t.Context(), c.keys.Head(), head.Encode())) // as a restore or a standby writes it
	claim := admin.Claim{Cluster: c.Admin, Record: access.Find(c.Driver.Policy().Namespaces, "k8s"), Holds: func(*pdpb.Namespace) bool { return true }}
	must[any](t)(claim.Change(t.Context(), func(n *pdpb.Namespace, revision uint64) error {
		n.Restoring = revision
		return nil
	}))
	_, err := c.newImport().Run(t.Context(), pipeOf(snapshotOf(t, nil)))
	admintest.ExpectExit(t, err, exit.CodeNo, "has the key restored: --replace")
	if !c.isMarked() {
		t.Error("the namespace serves")
	}
}

func TestARepeatedImportReplacesItsOwnKeys(t *testing.T) {
	source, refused, repeated := snapshotOf(t, nil, key("a", 5, 0)), 0, 0
	c := newCluster(t)
	for step := int64(1); c.interrupt(source, step); step++ {
		// Only in its last steps has a run removed its record, and then all keys are there.
		if _, err := c.newImport().Run(t.Context(), pipeOf(source)); exit.IsNegative(err) {
			refused++
		} else if refused > 0 || err != nil {
			t.Fatalf("step %d, after %d refusals: %v", step, refused, err)
		} else {
			repeated++
			expectEqual(t, step, c.compare(pipeOf(source)))
		}
		c.load(pipeOf(snapshotOf(t, nil)))
	}
	if repeated < 10 || refused > 4 {
		t.Errorf("%d runs could be repeated, and %d not", repeated, refused)
	}
}

func TestAMoveFailsIfAClientWritesToItsSource(t *testing.T) {
	m, c, ctx, ok := startMember(t, nil), newCluster(t), t.Context(), must[any](t)
	write := func() { ok(m.Put(ctx, "k", "")) }
	write()
	_, err := c.newImport().Run(ctx, onRead{m.source(), write})
	admintest.ExpectExit(t, err, exit.CodeIncomplete, "nothing was imported: the source has changed")
	c.Driver.OnChange(func(string) error { write(); return nil })
	moved := must[Moved](t)(c.newImport().Run(ctx, m.source()))
	admintest.ExpectExit(t, moved.Check(), exit.CodeIncomplete, "import again with --replace")

	r := Export{Terminal: onStep{&admintest.Terminal{}, func() { c.put("late") }}, Path: t.TempDir() + "/snapshot"}
	moved = must[Moved](t)(r.run(ctx, newNamespace(c.Admin, c.Client, "k8s")))
	admintest.ExpectExit(t, moved.Check(), exit.CodeIncomplete, "snapshot may be outdated")
}
