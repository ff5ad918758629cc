package scan

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"
	"sort"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
)

// DeleteRange deletes keys shard by shard, in steps. It reports its progress with a token, with which
// any router can resume. It leaves the libraries of functions, as FLUSHALL does, and the records of etcds.
func (s *Scanner) DeleteRange(ctx context.Context, r *kvpb.DeleteRangeRequest, report func(*kvpb.DeleteRangeResponse) error) error {
	if d := cmp.Or(checkRange(r.Prefix, r.Start, r.End), s.calls.CheckServing()); d != nil {
		return kvpb.Error(d)
	}
	start, end := bounds(r.Prefix, r.Start, r.End)
	spared, d := guard.From(ctx).AuthorizeDeletion("delete_range", guard.Span{Start: start, End: end})
	if d != nil {
		return kvpb.Error(d)
	}
	if r.Session.GetSequence() > math.MaxUint32 {
		return kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "the sequence of the deletion's session is %d: count its calls from 1", r.Session.Sequence)
	}
	table, d := s.calls.Dispatcher.Routes()
	if d != nil {
		return kvpb.Error(d)
	}
	checkpoint, d := parseResumeToken(r, table)
	if d != nil {
		return kvpb.Error(d)
	}
	hashes := parts.HashesOf(r.Prefix)
	// Bounds within one hash tag need only one shard. A token or session may come from a router that visits them all.
	// A shard without the gate would refuse its epoch.
	if len(r.Prefix) == 0 && (r.GateEpoch != 0 || (checkpoint == nil && r.Session == nil)) {
		hashes = partition.OfKeys(start, end)
	}
	sweep := &deletion{
		scanner: s, ctx: ctx, report: report, request: r, end: end, spared: spared, progress: parts.NewDeletion(hashes, start),
	}
	if checkpoint != nil {
		sweep.progress.Resume(*checkpoint)
	}
	return sweep.run()
}

// deletion is a DeleteRange in flight.
type deletion struct {
	scanner  *Scanner
	ctx      context.Context
	report   func(*kvpb.DeleteRangeResponse) error // sends the progress to the client
	request  *kvpb.DeleteRangeRequest
	end      []byte
	spared   []guard.Span // sorted parts of the range that stay; each lies in one shard
	progress *parts.Deletion
	steps    uint64
}

// run deletes the range page by page and shard by shard, and reports the progress to the client.
func (x *deletion) run() error {
	for !x.progress.Done() {
		route, page, err := x.step()
		if err != nil {
			return err
		}
		checkpoint := x.progress.Answered(route, page)
		if checkpoint == nil {
			continue
		}
		token := ResumeToken(x.request, x.scanner.calls.Routes.Cluster(), route, checkpoint.Key)
		if err := x.report(&kvpb.DeleteRangeResponse{Deleted: x.progress.Deleted(), NextPageToken: token}); err != nil {
			return err
		}
	}
	return x.report(&kvpb.DeleteRangeResponse{Deleted: x.progress.Deleted()})
}

// session returns the session header for the next request of a range deletion. Each request deletes one page of keys.
//
// A client may resume a deletion with a new DeleteRange call, while a request of the old call is still under way. The
// header makes shards reject that late request:
//   - The new call uses higher sequence numbers. Once a shard has seen a number, it rejects lower numbers.
//   - Each request carries its call's timestamp. If a shard has forgotten the session, it rejects the request as too
//     old.
func (x *deletion) session() *kvpb.Session {
	call := x.request.Session
	if call.GetClient() == 0 {
		return nil // use the router's session
	}
	x.steps++
	step := call.Sequence<<32 + x.steps
	return &kvpb.Session{Client: call.Client, Sequence: step, AnsweredBelow: step, FirstSentMs: call.FirstSentMs}
}

// step deletes one page of keys, and returns the route of the shard that responded.
//
// A late duplicate of the request could delete newly written keys. So the request carries a sequence number, by which
// the shard recognizes duplicates. The request keeps that number if it is resent after a split (S20).
func (x *deletion) step() (*routes.Route, *kvpb.DeletePageResponse, error) {
	ctx, s := x.ctx, x.scanner
	responses, moves := make(chan *kvpb.Response, 1), make(chan *parts.Doubt, 1)
	part := dispatch.Pinned{
		Deadline: s.calls.StepDeadline(ctx),
		Respond:  func(response *kvpb.Response) { responses <- response },
		Moved:    func(doubt *parts.Doubt) { moves <- doubt },
	}
	session := x.session()
	if session == nil {
		part.RouterWrite = s.calls.Dispatcher.BeginWrite()
		defer part.RouterWrite.End()
	}
	var spared *guard.Span
	for {
		route, from := x.progress.Next(s.calls.Routes.Table())
		page := &kvpb.DeletePageRequest{Start: from, End: x.end, Limit: deleteStep}
		if spared = x.nextSpared(route, from, spared); spared != nil {
			page.End = slices.MaxFunc([][]byte{from, spared.Start}, bytes.Compare)
		}
		part.Pin = parts.PinOf(route)
		part.Request = &kvpb.Request{Session: session, Call: &kvpb.Request_DeletePage{DeletePage: page}}
		s.calls.Dispatcher.StartPinned(ctx, part)
		select {
		case part.Doubt = <-moves:
		case response := <-responses:
			response, err := calls.Unwrap(response)
			deleted := response.GetDeletePage()
			if err == nil && spared != nil && len(deleted.Next) == 0 {
				deleted.Next = spared.End
			}
			return route, deleted, err
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		}
	}
}

// nextSpared returns the span before which a step in a shard must stop, or nil. A step that is resent after a split may get
// the response to its earlier request. So it goes no further than that did, even if the span is now in another shard.
func (x *deletion) nextSpared(route *routes.Route, from []byte, earlier *guard.Span) *guard.Span {
	first := sort.Search(len(x.spared), func(i int) bool { return bytes.Compare(from, x.spared[i].End) < 0 })
	for i := first; i < len(x.spared); i++ {
		if s := &x.spared[i]; s == earlier || route.Range.Contains(partition.Of(s.Start)) {
			return s
		}
	}
	return nil
}
