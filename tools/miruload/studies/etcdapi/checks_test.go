package etcdapi

import (
	"context"
	"errors"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// fixedEtcd answers each get with its keys, and each watch with an event for each of them.
type fixedEtcd struct {
	clientv3.KV
	clientv3.Watcher

	keys []*mvccpb.KeyValue
}

func (e fixedEtcd) client() *clientv3.Client { return &clientv3.Client{KV: e, Watcher: e} }

func (e fixedEtcd) Get(context.Context, string, ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	return &clientv3.GetResponse{Kvs: e.keys}, nil
}

func (e fixedEtcd) Watch(context.Context, string, ...clientv3.OpOption) clientv3.WatchChan {
	responses := make(chan clientv3.WatchResponse, len(e.keys))
	for _, kv := range e.keys {
		responses <- clientv3.WatchResponse{Events: []*clientv3.Event{{Kv: kv}}}
	}
	close(responses)
	return responses
}

func isFault(err error) bool { return errors.As(err, new(runner.CheckError)) }

func TestTheLargeStudyFindsLostWritesAndEvents(t *testing.T) {
	model := &largeKeys{valueBytes: 16}
	key := func(n int, updates, revision int64) *mvccpb.KeyValue {
		return &mvccpb.KeyValue{Key: []byte(podKey(n)), Value: model.value(n, updates), ModRevision: revision}
	}
	for name, c := range map[string]struct {
		keys                   []*mvccpb.KeyValue
		lostWrite, missedEvent bool
	}{
		"no fault":         {keys: []*mvccpb.KeyValue{key(0, 1, 2), key(1, 1, 3)}},
		"an old value":     {keys: []*mvccpb.KeyValue{key(0, 1, 2), key(1, 0, 3)}, lostWrite: true},
		"a missing key":    {keys: []*mvccpb.KeyValue{key(1, 1, 3)}, lostWrite: true, missedEvent: true},
		"another revision": {keys: []*mvccpb.KeyValue{key(0, 1, 2), key(1, 1, 4)}, lostWrite: true, missedEvent: true},
	} {
		k := &largeKeys{client: fixedEtcd{keys: c.keys}.client(), valueBytes: model.valueBytes, acknowledged: []keyState{{1, 2}, {1, 3}}}
		if err := k.check(t.Context()); isFault(err) != c.lostWrite {
			t.Errorf("%s: the check of the keys gives %v", name, err)
		}
		if err := k.watch(t.Context(), 1); isFault(err) != c.missedEvent {
			t.Errorf("%s: the watch gives %v", name, err)
		}
	}
}

func TestAnAPIServerThatMissesAnEventFailsTheStudy(t *testing.T) {
	f := newFleet(t.Context(), "a test", nil, 1)
	defer f.close()
	versions := map[string]int64{}
	receive := func(version int64) {
		f.servers[0].receive(&clientv3.Event{Kv: &mvccpb.KeyValue{Key: []byte("k"), Value: make([]byte, leaseBytes), Version: version}}, versions)
	}
	receive(1)
	receive(2)
	if err := f.firstError.Load(); err != nil {
		t.Fatalf("events in order give %v", *err)
	}
	receive(4)
	if err := f.finish(t.Context()); !isFault(err) {
		t.Errorf("a gap gives %v", err)
	}
}
