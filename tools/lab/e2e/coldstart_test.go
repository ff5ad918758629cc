package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// All machines return to the same copies twice, and no administrator acts. Each history makes the same writes, so it would
// give them the same numbers.
func TestEndToEndVersionsAndRevisionsDoNotRepeatAfterAReturn(t *testing.T) {
	t.Parallel()
	for name, v := range map[string]struct {
		stores                       int
		running, onDisk, split, long bool
	}{
		"stopped machines":       {stores: 3},
		"running machines":       {stores: 3, running: true, long: true},
		"logs on disk":           {stores: 3, onDisk: true, long: true},
		"one store, and a split": {stores: 1, split: true, long: true},
	} {
		t.Run(name, func(t *testing.T) {
			if v.long {
				skipIfShort(t)
			}
			c := planCluster(t, v.stores, 1, fewReplicas)
			if v.onDisk {
				c.pd.spec.Args = append(c.pd.spec.Args, "--raft-log=disk")
				for _, s := range c.stores {
					s.logBesideData()
				}
			}
			r := startReturning(c)
			if v.split {
				c.ctl("shard", "split", "1", "--yes", "--wait")
			}
			kept := r.write("kept")
			revert := c.snapshotMachines(!v.running)
			var lost []numbers
			for history := range 3 {
				if history > 0 {
					revert()
				}
				value := fmt.Sprint("history ", history)
				latest := r.write(value)
				for _, stale := range lost {
					r.expectRefused(stale)
				}
				if !v.running { // A recovery compacts the history.
					r.expectEvent(kept.revision+1, value)
				}
				lost = append(lost, latest)
			}
		})
	}
}

// returning is a cluster with one key over HTTP, and one in an etcd.
type returning struct {
	*cluster
	etcdAddr string
}

// numbers are what clients remember of the two keys.
type numbers struct {
	etag     string
	revision int64
}

func startReturning(c *cluster) returning {
	r := returning{c, planner(c.t).NewAddr()}
	c.router.spec.Args = append(c.router.spec.Args, "--etcd-addr="+r.etcdAddr, "--etcd-namespace=config")
	c.begin()
	c.ctl("namespace", "create", "config", "--etcd")
	return r
}

func (r returning) write(value string) (n numbers) {
	r.withEtcd(func(ctx context.Context, etcd *clientv3.Client) {
		put, err := etcd.Put(ctx, "k", value)
		expectNoError(r.t, err)
		n.revision = put.Header.Revision
	})
	eventually(r.t, time.Minute, "a put", func() error {
		status, etag := r.put(value, "")
		if n.etag = etag; status/100 != 2 {
			return fmt.Errorf("status %d", status)
		}
		return nil
	})
	return n
}

func (r returning) put(value, ifMatch string) (status int, etag string) {
	request, err := http.NewRequestWithContext(r.t.Context(), http.MethodPut, "http://"+r.router.http+"/v1/kv/k", strings.NewReader(value))
	expectNoError(r.t, err)
	if request.Close = true; ifMatch != "" {
		request.Header.Set("If-Match", ifMatch)
	}
	response, err := (&http.Client{Transport: &http.Transport{}}).Do(request)
	expectNoError(r.t, err)
	defer response.Body.Close()
	return response.StatusCode, response.Header.Get("ETag")
}

func (r returning) expectRefused(stale numbers) {
	if status, _ := r.put("stale", stale.etag); status != http.StatusPreconditionFailed {
		r.t.Errorf("safety violation: a put with the lost version %s gets status %d", stale.etag, status)
	}
	r.withEtcd(func(ctx context.Context, etcd *clientv3.Client) {
		txn, err := etcd.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision("k"), "=", stale.revision)).Then(clientv3.OpPut("k", "stale")).Commit()
		if expectNoError(r.t, err); txn.Succeeded {
			r.t.Fatalf("safety violation: a comparison with the lost revision %d holds", stale.revision)
		}
		_, err = etcd.Get(ctx, "k", clientv3.WithRev(stale.revision))
		watched := <-etcd.Watch(ctx, "k", clientv3.WithRev(stale.revision+1))
		if !errors.Is(err, rpctypes.ErrCompacted) || !errors.Is(watched.Err(), rpctypes.ErrCompacted) {
			r.t.Errorf("safety violation: at the lost revision %d, a read gets %v, and a watch %+v", stale.revision, err, watched)
		}
	})
}

func (r returning) expectEvent(from int64, value string) {
	r.withEtcd(func(ctx context.Context, etcd *clientv3.Client) {
		if got := <-etcd.Watch(ctx, "k", clientv3.WithRev(from)); len(got.Events) != 1 || string(got.Events[0].Kv.Value) != value {
			r.t.Errorf("a watch from before the restart gets %+v, want only %q", got, value)
		}
	})
}

func (r returning) withEtcd(use func(context.Context, *clientv3.Client)) {
	etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{r.etcdAddr}, Logger: zap.NewNop()})
	expectNoError(r.t, err)
	defer etcd.Close()
	ctx, cancel := context.WithTimeout(r.t.Context(), 2*time.Minute)
	defer cancel()
	eventually(r.t, time.Minute, "the etcd", func() error {
		_, err := etcd.Get(ctx, "k")
		return err
	})
	use(ctx, etcd)
}
