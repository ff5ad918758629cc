package e2e

import (
	"context"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin"
)

// The source of the imports is another namespace, through etcd's API.
func TestEndToEndAMoveOfAnEtcdLosesNoWrite(t *testing.T) {
	t.Parallel()
	p, dir := startEtcdPlayground(t), t.TempDir()
	router := p.ready.Routers[0]
	expect := func(line string, code int, says string) {
		t.Helper()
		if got := miructl(t, "", p.ready.PD[0].Addr, strings.Fields(line)...); got.code != code || !strings.Contains(got.out+got.err, says) {
			t.Fatalf("%s: %+v", line, got)
		}
	}
	p.ctl("namespace", "create", "copy", "--etcd")
	p.put("late", "1")
	importing, empty := "import etcd "+router.Etcd+" --namespace copy", filepath.Join(dir, "empty.db")
	expect("export etcd --namespace copy --snapshot-file "+empty, 0, "read 0 keys")

	// This is the state of an import that was killed between its mark and its check.
	p.markAsRestoring("tenant")
	expect("import etcd --namespace tenant --snapshot-file "+empty, 6, "has the key late")
	eventually(t, time.Minute, "the namespace to serve", func() error {
		got, err := p.client.Get(p.ctx, "late", clientv3.WithCountOnly())
		if err == nil && got.Count != 1 {
			t.Fatal("the key is gone")
		}
		return err
	})
	expect(importing, 0, "read 1 key")
	expect("import compare "+router.Etcd+" --namespace copy", 0, "0 differences")

	ctx, stop := context.WithCancel(p.ctx)
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	writers.Go(func() {
		for ctx.Err() == nil {
			_, _ = p.client.Put(ctx, "busy", "")
		}
	})
	expect(importing+" --replace --yes", 7, "the source has changed meanwhile")
	expect(importing+" --replace --yes --allow-incomplete", 0, "the source has changed meanwhile")
	expect("export etcd --namespace tenant --snapshot-file "+filepath.Join(dir, "busy.db"), 7, "busy.db may be outdated")
}

func (p *etcdPlayground) markAsRestoring(name string) {
	anonymous := func() (access.Credentials, error) { return access.Credentials{}, nil }
	cluster := &admin.Cluster{Endpoints: []string{p.ready.PD[0].Addr}, Timeout: time.Minute, Credentials: anonymous}
	status, err := cluster.NamespaceStatus(p.ctx, name)
	p.must(err)
	claim := admin.Claim{Cluster: cluster, Record: status.Namespace, Holds: func(*pdpb.Namespace) bool { return true }}
	_, err = claim.Change(p.ctx, func(n *pdpb.Namespace, revision uint64) error {
		n.Restoring = revision
		return nil
	})
	p.must(err)
}
