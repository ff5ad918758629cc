package client_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// Watches plays the next of f.watches to each watch. Without one, it sends one token: the router's address.
func (f *fake) Watches(s grpc.BidiStreamingServer[kvpb.WatchesRequest, kvpb.WatchesResponse]) error {
	for {
		m, err := s.Recv()
		if err != nil {
			return err
		}
		for _, c := range m.Controls {
			if c.Start == nil {
				continue
			}
			if err := s.Send(&kvpb.WatchesResponse{Messages: f.startWatch(c)}); err != nil {
				return err
			}
		}
	}
}

func (f *fake) startWatch(c *kvpb.WatchControl) (messages []*kvpb.WatchMessage) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.resumedFrom = append(f.resumedFrom, string(c.Start.ResumeToken))
	if len(f.watches) == 0 {
		return []*kvpb.WatchMessage{{Id: c.Id, Response: &kvpb.WatchResponse{ResumeToken: []byte(f.addr)}}}
	}
	for _, response := range f.watches[0] {
		messages = append(messages, &kvpb.WatchMessage{Id: c.Id, Response: response})
	}
	f.watches = f.watches[1:]
	return append(messages, &kvpb.WatchMessage{Id: c.Id, End: kvpb.Detail(kvpb.Reason_REASON_SHUTTING_DOWN, "this router is stopping")})
}

func (f *fake) watchCalls() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.resumedFrom)
}

func TestStartWatchReturnsAnEstablishedWatchThatRunsOnce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := start(t, newData())
		events, err := open(t, client.Options{}, f).StartWatch(t.Context(), client.Watch{})
		if err != nil || len(f.watchCalls()) != 1 {
			t.Fatalf("%d calls before the loop: %v", len(f.watchCalls()), err)
		}
		for e, err := range events {
			if err != nil || e.Kind != client.EventReady || len(f.watchCalls()) != 1 {
				t.Errorf("%v after %d calls: %v", e.Kind, len(f.watchCalls()), err)
			}
			break
		}
		for _, err = range events {
			break
		}
		if !errors.Is(err, client.ErrRefused) {
			t.Errorf("a second loop got %v", err)
		}
	})
}

func TestWatchCommitsYieldsNoPartOfACommit(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		puts := func(keys string) (changes []*kvpb.Change) {
			for key := range strings.FieldsSeq(keys) {
				changes = append(changes, &kvpb.Change{Kind: kvpb.ChangeKind_CHANGE_KIND_PUT, Key: []byte(key)})
			}
			return changes
		}
		f := start(t, newData())
		f.watches = [][]*kvpb.WatchResponse{
			{{WholeCommits: true, StateBegins: true, Changes: puts("a")}, {Changes: puts("b"), ResumeToken: []byte("1")}, {Changes: puts("c")}},
			{{WholeCommits: true, Changes: puts("c")}, {Changes: puts("d"), ResumeToken: []byte("2")}},
		}
		batches, err := open(t, client.Options{}, f).WatchCommits(t.Context(), client.Watch{WithState: true})
		if err != nil {
			t.Fatal(err)
		}
		var got string
		for batch, err := range batches {
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range batch.Events {
				got += e.Kind.String() + string(e.Key) + " "
			}
			got += string(batch.ResumeToken) + ";"
			if string(batch.ResumeToken) == "2" {
				break
			}
		}
		if want := "reset puta putb 1;putc putd 2;"; got != want || !slices.Equal(f.watchCalls(), []string{"", "1"}) {
			t.Errorf("got %q from the tokens %q, want %q", got, f.watchCalls(), want)
		}
	})
}

func TestAWatchLeavesAnUnresponsiveRouterBeforeTheKeepalive(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a, b := start(t, newData()), start(t, newData())
		routers := map[string]*fake{a.addr: a, b.addr: b}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var kinds []client.EventKind
		for e, err := range open(t, client.Options{}, a, b).Watch(ctx, client.Watch{ReportOutages: true}) {
			if err != nil {
				t.Fatal(err)
			}
			kinds = append(kinds, e.Kind)
			if e.Kind == client.EventReady {
				routers[string(e.ResumeToken)].stop(t)
			}
			if e.Kind == client.EventInterrupted && !strings.Contains(e.Cause.Error(), "unresponsive") {
				t.Errorf("the cause is not the health check, but %v", e.Cause)
			}
			if e.Kind == client.EventCaughtUp {
				break
			}
		}
		if want := []client.EventKind{client.EventReady, client.EventInterrupted, client.EventProgress, client.EventCaughtUp}; !slices.Equal(kinds, want) {
			t.Errorf("events %v, want %v", kinds, want)
		}
	})
}
