package client_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// Watches sends each watch one token: the router's address.
func (f *fake) Watches(s grpc.BidiStreamingServer[kvpb.WatchesRequest, kvpb.WatchesResponse]) error {
	for {
		m, err := s.Recv()
		if err != nil {
			return err
		}
		for _, c := range m.Controls {
			first := &kvpb.WatchMessage{Id: c.Id, Response: &kvpb.WatchResponse{ResumeToken: []byte(f.addr)}}
			if err := s.Send(&kvpb.WatchesResponse{Messages: []*kvpb.WatchMessage{first}}); err != nil {
				return err
			}
		}
	}
}

func TestAWatchLeavesAnUnresponsiveRouterBeforeTheKeepalive(t *testing.T) {
	t.Parallel()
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
}
