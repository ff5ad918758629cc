package daemons

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// etcdHistory is the state at each revision, as one watch of all keys has reported it.
//
// Every response names its revision, so no search for an order is needed. The calls are linearizable if each agrees with
// the state at its revision, and if no call has a revision before that of a call which had ended when it began.
type etcdHistory struct {
	events []*mvccpb.Event
	// states[i] holds from revisions[i] on.
	states    []map[string]*mvccpb.KeyValue
	revisions []int64
	skips     int
	// written has the revision at which each value was put.
	written map[string]int64
}

// etcdCall is a call of a client.
type etcdCall struct {
	kind         string
	began, ended int64
	// value is what it has tried to put. After an error, that may have happened once.
	value   string
	refused bool
	err     error

	revision int64
	check    func(*etcdHistory) error
}

// etcdWatcher has what a watch with previous values has received.
type etcdWatcher struct {
	prefix string
	from   int64
	events []*mvccpb.Event
	// complete is the revision of its latest event or progress notification.
	complete int64
	err      error
}

func (w *etcdWatcher) add(r *pb.WatchResponse) {
	switch {
	case r.Canceled:
		w.err = cmp.Or(w.err, fmt.Errorf("the watch ends with %v", r))
	case len(r.Events) > 0:
		if first := r.Events[0].Kv.ModRevision; first <= w.complete {
			w.err = cmp.Or(w.err, fmt.Errorf("an event of revision %d comes after all events up to %d", first, w.complete))
		}
		for _, e := range r.Events {
			w.events, w.complete = append(w.events, e), e.Kv.ModRevision
		}
	default:
		w.complete = max(w.complete, r.Header.Revision)
	}
}

func newEtcdHistory(events []*mvccpb.Event) (*etcdHistory, error) {
	h := &etcdHistory{events: events, states: []map[string]*mvccpb.KeyValue{{}, {}}, revisions: []int64{0, 1}, written: map[string]int64{}}
	for _, e := range events {
		revision, key, value := e.Kv.ModRevision, string(e.Kv.Key), string(e.Kv.Value)
		skips := revision > h.revision()+1_000_000 // E10
		if skips {
			h.skips++
		}
		if skips || revision == h.revision()+1 {
			h.states, h.revisions = append(h.states, maps.Clone(h.at(h.revision()))), append(h.revisions, revision)
		}
		if revision != h.revision() {
			return nil, fmt.Errorf("revision %d follows %d", revision, h.revision())
		}
		if err := sameKeys([]*mvccpb.KeyValue{e.PrevKv}, []*mvccpb.KeyValue{h.find(key, revision-1)}); err != nil {
			return nil, fmt.Errorf("the previous value of %s: %w", describeEvent(e), err)
		}
		if e.Type == mvccpb.Event_DELETE {
			delete(h.at(revision), key)
			continue
		}
		if earlier, twice := h.written[value]; twice && value != "" {
			return nil, fmt.Errorf("%s has taken effect at revisions %d and %d", value, earlier, revision)
		}
		h.at(revision)[key], h.written[value] = e.Kv, revision
	}
	return h, nil
}

func (h *etcdHistory) revision() int64 { return h.revisions[len(h.revisions)-1] }

func (h *etcdHistory) at(revision int64) map[string]*mvccpb.KeyValue {
	after, _ := slices.BinarySearch(h.revisions, revision+1)
	return h.states[after-1]
}

func (h *etcdHistory) find(key string, revision int64) *mvccpb.KeyValue {
	return h.at(revision)[key]
}

func (h *etcdHistory) list(prefix string, revision int64) (kvs []*mvccpb.KeyValue) {
	for _, key := range slices.Sorted(maps.Keys(h.at(revision))) {
		if strings.HasPrefix(key, prefix) {
			kvs = append(kvs, h.find(key, revision))
		}
	}
	return kvs
}

func sameKeys(got, want []*mvccpb.KeyValue) error {
	if !slices.EqualFunc(got, want, func(a, b *mvccpb.KeyValue) bool { return a == b || (a != nil && b != nil && sameKey(a, b)) }) {
		return fmt.Errorf("got %v, want %v", got, want)
	}
	return nil
}

func sameKey(a, b *mvccpb.KeyValue) bool {
	return string(a.Key) == string(b.Key) && string(a.Value) == string(b.Value) &&
		a.CreateRevision == b.CreateRevision && a.ModRevision == b.ModRevision && a.Version == b.Version && a.Lease == b.Lease
}

func (h *etcdHistory) checkWatcher(w *etcdWatcher) error {
	next := 0
	for _, want := range h.events {
		if want.Kv.ModRevision < w.from || !strings.HasPrefix(string(want.Kv.Key), w.prefix) {
			continue
		}
		if next == len(w.events) {
			return fmt.Errorf("it lacks %s", describeEvent(want))
		}
		if got := w.events[next]; describeEvent(got) != describeEvent(want) || !sameKey(got.Kv, want.Kv) {
			return fmt.Errorf("it has %v in place of %v", got, want)
		}
		next++
	}
	if next < len(w.events) {
		return fmt.Errorf("only it has %s", describeEvent(w.events[next]))
	}
	return w.err
}

func (h *etcdHistory) checkCalls(calls []etcdCall) error {
	byEnd := slices.SortedFunc(slices.Values(calls), func(a, b etcdCall) int { return cmp.Compare(a.ended, b.ended) })
	var acknowledged int64
	for _, call := range slices.SortedFunc(slices.Values(calls), func(a, b etcdCall) int { return cmp.Compare(a.began, b.began) }) {
		for ; byEnd[0].ended < call.began; byEnd = byEnd[1:] {
			acknowledged = max(acknowledged, byEnd[0].revision)
		}
		if err := h.checkCall(call, acknowledged); err != nil {
			return fmt.Errorf("%s %s at revision %d: %w", call.kind, call.value, call.revision, err)
		}
	}
	return nil
}

// checkCall is given the highest revision that a client had seen when the call began.
func (h *etcdHistory) checkCall(call etcdCall, acknowledged int64) error {
	written, isWritten := h.written[call.value]
	isWritten = isWritten && call.value != ""
	switch {
	case isWritten && call.refused:
		return fmt.Errorf("it has failed, and taken effect at revision %d", written)
	case isWritten && written <= acknowledged:
		return fmt.Errorf("it has taken effect at revision %d, but began after revision %d", written, acknowledged)
	case call.err != nil:
		return nil
	case call.value != "" && !call.refused && written != call.revision:
		return fmt.Errorf("the history has it at revision %d", written)
	case call.revision < acknowledged:
		return fmt.Errorf("it began after revision %d", acknowledged)
	case call.revision > h.revision():
		return errors.New("the history ends before that revision")
	}
	return call.check(h)
}
