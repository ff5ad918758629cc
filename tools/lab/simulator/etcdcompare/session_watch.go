package etcdcompare

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

const (
	// progressInterval is how often a progress request is repeated. etcd ignores one while a watch catches up.
	progressInterval = 10 * time.Millisecond
	// maxFragmentBytes is etcd's limit of a request, with its allowance for gRPC.
	maxFragmentBytes = 2 << 20
	// allWatches is the ID in the answer to a progress request.
	allWatches = -1
)

// watchStream collects the events of a stream's watches, and checks the rules that hold for every single response.
type watchStream struct {
	stream    pb.Watch_WatchClient
	responses chan *pb.WatchResponse
	// ended says why "responses" is closed.
	ended   error
	watches map[int64]*watch
	// changes counts the events of the first watch, and changedTwice has the revisions with two of one key.
	changes      map[change]int
	changedTwice map[int64]bool
}

type change struct {
	revision int64
	key      string
}

type watch struct {
	mayFragment bool
	// events are those that no answer has shown yet.
	events []string
	// complete is the revision up to which the server has said that all events are sent.
	complete int64
}

func openWatchStream(ctx context.Context, conn *grpc.ClientConn) *watchStream {
	w := &watchStream{responses: make(chan *pb.WatchResponse), watches: map[int64]*watch{}, changes: map[change]int{}, changedTwice: map[int64]bool{}}
	stream, err := pb.NewWatchClient(conn).Watch(ctx, grpc.MaxCallRecvMsgSize(maxResponseBytes))
	w.stream = stream
	go func() {
		for err == nil {
			var r *pb.WatchResponse
			if r, err = stream.Recv(); err == nil {
				select {
				case w.responses <- r:
				case <-ctx.Done():
				}
			}
		}
		w.ended = err
		close(w.responses)
	}()
	return w
}

func (w *watchStream) send(request *pb.WatchRequest) {
	if w.stream != nil {
		_ = w.stream.Send(request) // await returns the stream's error.
	}
}

// create starts a watch. If it is to fail as compacted, the answer includes that response.
func (w *watchStream) create(request *pb.WatchCreateRequest, compacted bool) string {
	w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}})
	created, err := w.await(nil, func(r *pb.WatchResponse) bool { return r.Created })
	if err != nil || created.Canceled {
		return formatAnswer(created, err)
	}
	if !compacted {
		w.watches[created.WatchId] = &watch{mayFragment: request.Fragment}
		return format(created)
	}
	failed, err := w.await(nil, func(r *pb.WatchResponse) bool { return r.WatchId == created.WatchId })
	if err == nil {
		failed.Header = nil // etcd sends revision 0 here.
	}
	// etcd answers no progress request until the client has canceled such a watch too.
	w.sendCancel(created.WatchId)
	return format(created) + formatAnswer(failed, err)
}

func (w *watchStream) sendCancel(id int64) {
	w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}})
}

func (w *watchStream) cancel(id int64) string {
	w.sendCancel(id)
	canceled, err := w.await(nil, func(r *pb.WatchResponse) bool { return r.Canceled && r.WatchId == id })
	delete(w.watches, id)
	return formatAnswer(canceled, err)
}

// collect returns the new events of all watches. No earlier progress request may have been answered with that revision.
func (w *watchStream) collect(revision int64) string {
	ticker := time.NewTicker(progressInterval)
	defer ticker.Stop()
	w.requestProgress()
	progress, err := w.await(ticker.C, func(r *pb.WatchResponse) bool { return r.WatchId == allWatches && r.Header.GetRevision() >= revision })
	var text strings.Builder
	text.WriteString(formatAnswer(progress, err))
	for _, id := range slices.Sorted(maps.Keys(w.watches)) {
		watch := w.watches[id]
		watch.complete = revision
		if len(watch.events) > 0 {
			fmt.Fprintf(&text, " watch %d:%s", id, strings.Join(watch.events, ""))
			watch.events = nil
		}
	}
	return text.String()
}

func (w *watchStream) requestProgress() {
	w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
}

// await returns the first response that matches, and handles those before it. It requests progress at each tick.
func (w *watchStream) await(ticks <-chan time.Time, matches func(*pb.WatchResponse) bool) (*pb.WatchResponse, error) {
	timeout := time.After(patience)
	for {
		select {
		case <-timeout:
			return nil, errors.New("the stream does not answer")
		case <-ticks:
			w.requestProgress()
		case r, open := <-w.responses:
			if !open {
				return nil, w.ended
			}
			if matches(r) {
				return r, nil
			}
			if err := w.handle(r); err != nil {
				return nil, fmt.Errorf("%w: %s", err, format(r))
			}
		}
	}
}

func (w *watchStream) handle(r *pb.WatchResponse) error {
	watch := w.watches[r.WatchId]
	switch {
	case watch == nil && len(r.Events) == 0 && !r.Created:
		return nil // an old answer to a progress request, or to the cancellation of a compacted watch
	case watch == nil || r.Created || r.Canceled:
		return errors.New("unexpected response")
	case r.Fragment && !watch.mayFragment:
		return errors.New("the watch has not asked for fragments")
	case watch.mayFragment && len(r.Events) > 1 && proto.Size(r) > maxFragmentBytes:
		return errors.New("the response is not divided into fragments")
	}
	for _, event := range r.Events {
		if revision := event.Kv.ModRevision; revision <= watch.complete || revision > r.Header.GetRevision() {
			return fmt.Errorf("revision %d is above the header's, or comes after all events up to %d", revision, watch.complete)
		}
		watch.events = append(watch.events, format(event))
		if c := (change{event.Kv.ModRevision, string(event.Kv.Key)}); r.WatchId == 0 {
			w.changes[c]++
			w.changedTwice[c.revision] = w.changedTwice[c.revision] || w.changes[c] > 1
		}
	}
	switch {
	case len(r.Events) == 0:
		watch.complete = max(watch.complete, r.Header.GetRevision())
	case !r.Fragment:
		watch.complete = r.Events[len(r.Events)-1].Kv.ModRevision
	}
	return nil
}
