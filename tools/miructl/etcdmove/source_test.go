package etcdmove

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/testutil/heaptest"
	"github.com/miruvor/miruvor/tools/miructl/admin"
)

func TestMembersNeedAUserThatReadsAllKeys(t *testing.T) {
	m, c, ctx, ok := startUsedMember(t), newCluster(t), t.Context(), must[any](t)
	for _, name := range []string{"root", "reader", "partial"} {
		ok(m.UserAdd(ctx, name, "s3cret"))
		ok(m.RoleAdd(ctx, name))
		ok(m.UserGrantRole(ctx, name, name))
	}
	ok(m.RoleGrantPermission(ctx, "reader", "\x00", "\x00", clientv3.PermissionType(clientv3.PermRead)))
	ok(m.RoleGrantPermission(ctx, "partial", "\x00", "k0", clientv3.PermissionType(clientv3.PermRead)))
	ok(m.AuthEnable(ctx))
	for _, refused := range [][3]string{{"", "", "check --source-user"}, {"root", "wrong", "check --source-user"}, {"partial", "s3cret", "read all keys"}} {
		if _, err := c.newImport().Run(ctx, m.sourceAs(refused[0], refused[1])); !strings.Contains(fmt.Sprint(err), refused[2]) || c.head().Revision != 1 {
			t.Errorf("%q: got %v", refused, err)
		}
	}
	if moved := c.load(m.sourceAs("reader", "s3cret")); moved.Keys != 303 || moved.Leases != 2 {
		t.Errorf("imported %+v", moved)
	}
}

func TestMembersAreReadAtOneRevisionOrNotAtAll(t *testing.T) {
	m, c, ctx, ok := startUsedMember(t), newCluster(t), t.Context(), must[any](t)
	before := m.snapshot()
	moved := c.load(onRead{m.source(), func() { ok(m.Delete(ctx, "k/2", clientv3.WithPrefix())) }})
	if got := c.compare(pipeOf(before)); !moved.SourceChanged || got.Keys != 303 || got.Differences > 0 {
		t.Errorf("imported %+v, and compared %+v", moved, got)
	}
	r := c.newImport()
	r.Replace, r.Confirmed = true, true
	_, err := r.Run(ctx, onRead{m.source(), func() {
		ok(m.Compact(ctx, must[*clientv3.PutResponse](t)(m.Put(ctx, "late", "")).Header.Revision))
	}})
	if got := c.compare(pipeOf(before)); !errors.Is(err, rpctypes.ErrCompacted) || got.Differences > 0 || c.head().Revision != moved.NewRevision {
		t.Errorf("after a compaction, the import has ended with %v, and left %+v", err, got)
	}
}

// large is a source of 128 MiB, which measures the heap after its last key.
type large struct {
	File
	probe *heaptest.Probe
}

func (s large) read(_ context.Context, _ admin.Terminal, to *contents) error {
	for i := range 128 {
		kv := key(fmt.Sprint(i), 2, 0)
		kv.Value = make([]byte, 1<<20)
		if err := to.addKey(kv); err != nil {
			return err
		}
	}
	s.probe.Sample("the last key")
	return nil
}

func TestValuesAreNotHeldInMemory(t *testing.T) {
	c, ctx, ok := newCluster(t), t.Context(), must[any](t)
	in := c.newImport()
	in.DryRun = true
	for _, read := range []func(Source){
		func(s Source) { ok(in.Run(ctx, s)) },
		func(s Source) { c.compare(s) },
	} {
		probe := heaptest.Start(func() int64 { return 0 })
		read(large{probe: probe})
		probe.Check(t, 2*maxDirtyBytes)
	}
}
