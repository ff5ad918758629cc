package livetest

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Watch is a gRPC watch for tests. It checks that each key's changes arrive with increasing versions, and fails the
// test otherwise.
type Watch struct {
	T      *testing.T
	Stream interface {
		Recv() (*kvpb.WatchResponse, error)
	}
	Cancel   context.CancelFunc
	Token    []byte
	Changes  []*kvpb.Change
	Versions map[string]uint64
}

// BeginWatch starts a watch and does not wait for its first message.
func (h *Fixture) BeginWatch(ctx context.Context, t *testing.T, r *kvpb.WatchRequest) *Watch {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	t.Cleanup(cancel)
	w := &Watch{T: t, Cancel: cancel, Versions: map[string]uint64{}}
	if strings.HasPrefix(t.Name(), onSharedStream) {
		w.Stream = h.OpenShared(ctx, t, &kvpb.WatchControl{Id: 1, Start: r})
		return w
	}
	stream, err := h.KV.Watch(ctx, r)
	if err != nil {
		t.Fatal(err)
	}
	w.Stream = stream
	return w
}

// Watch starts a watch, and waits for its first resume token.
func (h *Fixture) Watch(t *testing.T, r *kvpb.WatchRequest) *Watch {
	t.Helper()
	w := h.BeginWatch(t.Context(), t, r)
	w.AwaitToken()
	return w
}

// Receive reads one message and records its changes and its token.
func (w *Watch) Receive() (*kvpb.WatchResponse, error) {
	m, err := w.Stream.Recv()
	for _, c := range m.GetChanges() {
		if c.Version <= w.Versions[string(c.Key)] {
			w.T.Fatalf("%q has version %d after %d", c.Key, c.Version, w.Versions[string(c.Key)])
		}
		w.Versions[string(c.Key)] = c.Version
		w.Changes, w.Token = append(w.Changes, c), nil
	}
	if len(m.GetResumeToken()) > 0 {
		w.Token = m.ResumeToken
	}
	return m, err
}

// Until receives messages until the given function returns true.
func (w *Watch) Until(done func() bool) {
	w.T.Helper()
	for !done() {
		if _, err := w.Receive(); err != nil {
			w.T.Fatalf("after %d changes: %v", len(w.Changes), err)
		}
	}
}

// AwaitToken receives messages until it has a resume token that covers all changes received so far.
func (w *Watch) AwaitToken() {
	w.T.Helper()
	w.Until(func() bool { return w.Token != nil })
}

// Want checks that the watch receives the given changes next, in any order. A put is written as "key=value", and a
// deletion as "-key".
func (w *Watch) Want(changes ...string) {
	w.T.Helper()
	w.Until(func() bool { return len(w.Changes) >= len(changes) })
	var got []string
	for _, c := range w.Changes {
		if c.Kind == kvpb.ChangeKind_CHANGE_KIND_PUT {
			got = append(got, string(c.Key)+"="+string(c.Value))
		} else {
			got = append(got, "-"+string(c.Key))
		}
	}
	slices.Sort(got)
	if w.Changes = nil; !slices.Equal(got, slices.Sorted(slices.Values(changes))) {
		w.T.Fatalf("changes %.80q, want %.80q", got, changes)
	}
}

// WantEnd reads from the watch until it ends with an error. The error must have the given reason, and its text must
// contain "message".
func (w *Watch) WantEnd(reason kvpb.Reason, message string) {
	w.T.Helper()
	for {
		if _, err := w.Receive(); err != nil {
			if ReasonOf(w.T, err) != reason || !strings.Contains(err.Error(), message) {
				w.T.Fatalf("%v, want %v and %q", err, reason, message)
			}
			return
		}
	}
}
