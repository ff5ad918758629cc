package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// etcdPlayground is a playground that restarts dead processes, and a client of its etcd with one watch of all keys.
type etcdPlayground struct {
	t   *testing.T
	ctx context.Context
	// ready is the content of readyFile.
	ready     launch.Ready
	readyFile string
	client    *clientv3.Client
	events    clientv3.WatchChan
	// watched is the revision of the latest event.
	watched int64
	// skipDue is set if all stores have restarted since that event.
	skipDue bool
}

func TestEndToEndEtcdClientsOutlastCrashesAndNoticeARestore(t *testing.T) {
	t.Parallel()
	p := startEtcdPlayground(t)
	lease, err := p.client.Grant(p.ctx, 3600)
	p.must(err)
	p.put("leased", "1", clientv3.WithLease(lease.ID))
	p.post("/v3/kv/put", `{"key": "anNvbg==", "value": "MQ=="}`, `"revision":"3"`) // json=1
	backup := t.TempDir()
	p.ctl("backup", "create", backup)

	var place struct{ In adminview.Shard }
	p.must(json.Unmarshal([]byte(p.ctl("shard", "key", "{__ns:tenant__}", "-o", "json")), &place))
	leader := slices.IndexFunc(p.ready.Stores, func(s launch.ReadyStore) bool { return s.ID == place.In.LeaderStore })
	if leader < 0 {
		t.Fatalf("the etcd has no leader: %+v", place.In)
	}
	p.kill(p.ready.Stores[leader].PID)
	p.put("after", "the leader")
	p.kill(p.ready.Routers[0].PID)
	p.put("after", "the router")
	p.post("/v3/kv/range", `{"key": "YWZ0ZXI="}`, `"value":"dGhlIHJvdXRlcg=="`) // after="the router"
	p.kill(p.pids()...)
	p.skipDue = true
	p.put("after", "all")

	p.ctl("backup", "restore", backup, "--namespace", "tenant", "--replace", "--yes")
	if r := <-p.events; !errors.Is(r.Err(), rpctypes.ErrCompacted) {
		t.Fatalf("after the restore, the old watch gets %+v: %v", r, r.Err())
	}
	all, err := p.client.Get(p.ctx, "", clientv3.WithPrefix())
	if p.must(err); all.Header.Revision < p.watched+1000 || len(all.Kvs) != 2 || all.Kvs[0].ModRevision != 3 || all.Kvs[1].Lease != int64(lease.ID) {
		t.Fatalf("after revision %d, the restore has left %v", p.watched, all)
	}
	p.watched = all.Header.Revision
	p.events = p.client.Watch(p.ctx, "", clientv3.WithPrefix(), clientv3.WithRev(p.watched+1))
	p.put("after", "the restore")
}

func startEtcdPlayground(t *testing.T) *etcdPlayground {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	p, dir := &etcdPlayground{t: t, ctx: ctx, watched: 1}, t.TempDir()
	p.readyFile = filepath.Join(dir, "ready.json")
	playground := &process{t: t, spec: proc.Spec{
		Name: "playground", Path: built(t, "miructl"), Log: filepath.Join(dir, "log"),
		Args: []string{"playground", "--ephemeral", "--restart", "--shards", "2", "--router-flag=--etcd-namespace=tenant", "--ready-file", p.readyFile},
	}}
	playground.start()
	t.Cleanup(func() { proc.Stop(context.Background(), time.Minute, playground.child.Running()) })
	eventuallyReady(t, 2*time.Minute, "the playground", func() (err error) {
		p.ready, err = launch.ReadReady(p.readyFile)
		return err
	})
	if p.ready.Routers[0].Etcd == "" {
		t.Fatal("the playground has no port for etcd's API")
	}
	p.ctl("namespace", "create", "tenant", "--etcd")
	var err error
	p.client, err = clientv3.New(clientv3.Config{Endpoints: []string{p.ready.Routers[0].Etcd}, Logger: zap.NewNop()})
	p.must(err)
	t.Cleanup(func() { p.client.Close() })
	p.events = p.client.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(p.watched+1))
	return p
}

func (p *etcdPlayground) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *etcdPlayground) ctl(args ...string) string {
	p.t.Helper()
	got := miructl(p.t, "", p.ready.PD[0].Addr, args...)
	if got.code != 0 {
		p.t.Fatalf("miructl %q: exit code %d: %s%s", args, got.code, got.out, got.err)
	}
	return got.out
}

func (p *etcdPlayground) pids() []int {
	pids := []int{p.ready.PD[0].PID, p.ready.Routers[0].PID}
	for _, store := range p.ready.Stores {
		pids = append(pids, store.PID)
	}
	return pids
}

// kill returns once the playground has started the processes again.
func (p *etcdPlayground) kill(pids ...int) {
	p.t.Helper()
	for _, pid := range pids {
		p.must(syscall.Kill(pid, syscall.SIGKILL))
	}
	eventuallyReady(p.t, time.Minute, "the restart", func() (err error) {
		p.ready, err = launch.ReadReady(p.readyFile)
		if err == nil && slices.ContainsFunc(p.pids(), func(pid int) bool { return slices.Contains(pids, pid) }) {
			return errors.New("the ready file has a killed process")
		}
		return err
	})
}

// put repeats a write until it is acknowledged. The watch must then get every revision up to it that was not skipped.
func (p *etcdPlayground) put(key, value string, options ...clientv3.OpOption) {
	p.t.Helper()
	var r *clientv3.PutResponse
	eventually(p.t, 2*time.Minute, "a put", func() (err error) {
		r, err = p.client.Put(p.ctx, key, value, options...)
		return err
	})
	for p.watched < r.Header.Revision {
		response, open := <-p.events
		if !open || response.Canceled {
			p.t.Fatalf("the watch ends after revision %d: %v", p.watched, response.Err())
		}
		for _, e := range response.Events {
			if p.skipDue && e.Kv.ModRevision > p.watched+1000 {
				p.watched, p.skipDue = e.Kv.ModRevision-1, false
			}
			if p.watched++; e.Kv.ModRevision != p.watched || (p.watched == r.Header.Revision && string(e.Kv.Value) != value) {
				p.t.Fatalf("in place of revision %d comes %v", p.watched, e)
			}
		}
	}
}

func (p *etcdPlayground) post(path, body, want string) {
	p.t.Helper()
	request, err := http.NewRequestWithContext(p.ctx, http.MethodPost, fmt.Sprint("http://", p.ready.Routers[0].Etcd, path), strings.NewReader(body))
	p.must(err)
	request.Close = true
	response, err := new(http.Client).Do(request)
	p.must(err)
	defer response.Body.Close()
	got, err := io.ReadAll(response.Body)
	if p.must(err); !strings.Contains(strings.ReplaceAll(string(got), " ", ""), want) {
		p.t.Fatalf("%s answers %s, want %s", path, got, want)
	}
}
