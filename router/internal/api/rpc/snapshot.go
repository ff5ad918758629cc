package rpc

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/request/scan"
	"github.com/miruvor/miruvor/router/internal/request/watch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/cut"
	"github.com/miruvor/miruvor/shard/partition"
)

// CreateSnapshot fixes the state of a range. It needs the rights of a scan, and is charged for each shard.
func (s *service) CreateSnapshot(ctx context.Context, r *kvpb.CreateSnapshotRequest) (*kvpb.CreateSnapshotResponse, error) {
	ctx = guard.SelectOwn(ctx, r)
	snapshot, err := s.admitSnapshot(ctx, r)
	if err != nil {
		return nil, err
	}
	// The shards must record their changes before they are pinned (B34).
	var origin *watch.Origin
	if r.WithWatch {
		if origin, err = s.config.Watches.Prepare(ctx, &kvpb.WatchRequest{Prefix: r.Prefix, Start: r.Start, End: r.End}); err != nil {
			return nil, err
		}
	}
	made := s.makeCut(ctx, cut.Config{Snapshot: snapshot}, time.Now().Add(min(maxCutTime, time.Until(s.calls.Deadline(ctx)))))
	switch {
	case made.Err != nil:
		s.cuts.snapshots.WithLabelValues("failed").Inc()
		return nil, kvpb.Error(made.Err)
	case made.Held:
		s.cuts.snapshots.WithLabelValues("held").Inc()
	default:
		s.cuts.snapshots.WithLabelValues("ok").Inc()
	}
	if ctx.Err() != nil {
		s.awaitSteps(made.Cut.Releases(time.Now().Add(s.calls.DefaultTimeout)))
		return nil, status.FromContextError(ctx.Err()).Err()
	}
	s.cuts.snapshotRenewals.begin(made.Cut.ID, time.Now()) // its first reads need no renewal
	response := &kvpb.CreateSnapshotResponse{Token: made.Cut.Token()}
	if origin != nil {
		response.ResumeToken = origin.Token(made.Cut.Positions())
	}
	return response, nil
}

func (s *service) admitSnapshot(ctx context.Context, r *kvpb.CreateSnapshotRequest) (*cut.Snapshot, error) {
	keys, d := guard.From(ctx).Keyspace(ctx, "create_snapshot")
	if d = cmp.Or(d, s.calls.CheckServing()); d != nil {
		return nil, kvpb.Error(d)
	}
	ranges, err := scan.RangesOf(ctx, keys, r)
	if err != nil {
		return nil, err
	}
	table, d := s.calls.Dispatcher.Routes()
	if d != nil {
		return nil, kvpb.Error(d)
	}
	snapshot := &cut.Snapshot{Keyspace: prefixOf(keys), Ranges: ranges}
	snapshot.Holder, snapshot.Owner = guard.From(ctx).SnapshotHolder()
	snapshot.Hashes = partition.OfKeys(snapshot.Bounds())
	if d := calls.ChargeMany(ctx, "create_snapshot", len(table.Overlapping(snapshot.Hashes)), r.SizeVT()); d != nil {
		return nil, kvpb.Error(d)
	}
	start, end := snapshot.Bounds()
	guard.From(ctx).NoteRange(guard.Snapshots, guard.Span{Start: start, End: end})
	return snapshot, nil
}

// sharedRests is the router's [cut.Rests].
type sharedRests struct {
	mu    sync.Mutex
	rests cut.Rests
}

// delay returns when a Maker should go on that has asked for work.WakeAt. The snapshot is nil for a backup. A rest that
// outlasts the deadline is ignored, so that the shards say why the snapshot fails.
func (r *sharedRests) delay(snapshot *cut.Snapshot, work cut.Work, deadline time.Time) time.Time {
	if snapshot == nil {
		return work.WakeAt
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if work.Rests {
		r.rests.Add(snapshot, work.WakeAt)
	}
	if until := r.rests.Until(snapshot, time.Now()); until.After(work.WakeAt) && until.Before(deadline) {
		return until
	}
	return work.WakeAt
}

// prefixOf returns what a keyspace adds to each key.
func prefixOf(keys *plainkeys.Keyspace) []byte {
	full, _ := keys.FullKey([]byte{0}) // no database hides this key
	return full[:len(full)-1]
}

// GetSnapshot is like BatchGet, but reads from a snapshot. The loss of the snapshot fails the whole call.
func (s *service) GetSnapshot(ctx context.Context, r *kvpb.GetSnapshotRequest) (*kvpb.BatchGetResponse, error) {
	ctx = guard.SelectOwn(ctx, r)
	batch := &kvpb.BatchGetRequest{Keys: r.Keys, OmitValues: r.OmitValues, WithTypes: r.WithTypes}
	if _, d := admitGets(ctx, batch); d != nil {
		return nil, kvpb.Error(d)
	}
	c, d := s.openSnapshotAt(ctx, "batch_get", r.Token, batch.Keys)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	all, err := s.getEach(ctx, batch, func(ctx context.Context, get *kvpb.Request, deadline time.Time, respond func(*kvpb.Response)) {
		pin := c.PinOf(get.GetGet().Key)
		s.calls.Dispatcher.StartAtStore(ctx, pin.Store, pin.Shard, c.Get(pin, get.GetGet()), deadline, func(r *kvpb.Response) {
			if got := r.GetPinGet(); got != nil {
				r.Answer = &kvpb.Response_Get{Get: got}
			}
			respond(r)
		})
	})
	for _, answer := range all.GetAnswers() {
		if d := answer.GetError(); d.GetReason() == kvpb.Reason_REASON_CUT_LOST {
			return nil, kvpb.Error(d)
		}
	}
	if len(all.GetAnswers()) > 0 {
		s.renewIfDue(c)
	}
	return all, err
}

// ScanSnapshot is like Scan, but reads from a snapshot.
func (s *service) ScanSnapshot(call *kvpb.ScanSnapshotRequest, stream grpc.ServerStreamingServer[kvpb.ScanResponse]) error {
	ctx, r := stream.Context(), cmp.Or(call.Scan, &kvpb.ScanRequest{})
	if r.Stale != nil {
		return kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "a scan of a snapshot cannot be stale: only one store has each shard's part")
	}
	if d := calls.ChargeMany(ctx, "scan", 1, r.SizeVT()); d != nil {
		return kvpb.Error(d)
	}
	c, d := s.parseSnapshot(ctx, "scan", call.Token)
	if d != nil {
		return kvpb.Error(d)
	}
	unbounded := len(r.Prefix)+len(r.Start)+len(r.End) == 0
	if !unbounded || len(c.Snapshot.Keyspace) > 0 { // otherwise its bounds are the snapshot's, which are full keys
		ctx = guard.SelectOwn(ctx, r)
	}
	keys, d := keyspaceOfSnapshot(ctx, "scan", c)
	if d != nil {
		return kvpb.Error(d)
	}
	if unbounded {
		r.Start, r.End = keys.PlainRange(c.Snapshot.Bounds())
	}
	return s.streamPinnedScan(stream, c, func(send func(*kvpb.ScanResponse) error) error {
		return keys.Scan(r, send, func(r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error {
			s.renewIfDue(c) // a scan without records is a read too
			return s.config.Scanner.SendSnapshot(ctx, c, r, send)
		})
	})
}

// ReleaseSnapshot succeeds even if the snapshot has ended, and does not wait for stores that are down. No quota
// refuses it, because it frees an allowance.
func (s *service) ReleaseSnapshot(ctx context.Context, r *kvpb.ReleaseSnapshotRequest) (*kvpb.ReleaseSnapshotResponse, error) {
	c, d := s.parseSnapshot(ctx, "release_snapshot", r.Token)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	releases := c.Releases(s.calls.StepDeadline(ctx))
	guard.From(ctx).ChargeMore(len(releases), r.SizeVT())
	s.awaitSteps(releases)
	return &kvpb.ReleaseSnapshotResponse{}, nil
}

// openSnapshotAt is parseSnapshot for reads of the given full keys.
func (s *service) openSnapshotAt(ctx context.Context, action string, token []byte, full [][]byte) (*cut.Cut, *kvpb.ErrorDetail) {
	c, d := s.parseSnapshot(ctx, action, token)
	if d != nil {
		return nil, d
	}
	keys, d := keyspaceOfSnapshot(ctx, action, c)
	if d != nil {
		return nil, d
	}
	for _, key := range full {
		if !c.Snapshot.Covers(key, append(slices.Clip(key), 0)) {
			return nil, kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT,
				"the key %.64q is outside the snapshot's range: take a wider snapshot", keys.PlainKey(key))
		}
	}
	return c, nil
}

// keyspaceOfSnapshot returns the caller's keyspace, which must be that in which the snapshot was taken.
func keyspaceOfSnapshot(ctx context.Context, action string, c *cut.Cut) (*plainkeys.Keyspace, *kvpb.ErrorDetail) {
	switch keys, d := guard.From(ctx).Keyspace(ctx, action); {
	case d != nil:
		return nil, d
	case bytes.Equal(c.Snapshot.Keyspace, prefixOf(keys)):
		return keys, nil
	case keyspace.InNamespace(prefixOf(keys)) && bytes.Equal(c.Snapshot.Keyspace, prefixOf(keys.OtherLayout())):
		return nil, kvpb.Detail(kvpb.Reason_REASON_CUT_LOST, "the snapshot has ended, because its namespace has changed its layout: take another one")
	}
	return nil, kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the snapshot belongs to another database: use the client that took it")
}

func (s *service) parseSnapshot(ctx context.Context, action string, token []byte) (*cut.Cut, *kvpb.ErrorDetail) {
	if d := cmp.Or(s.calls.CheckServing(), guard.From(ctx).Authenticate(action, "")); d != nil {
		return nil, d
	}
	table, d := s.calls.Dispatcher.Routes()
	if d != nil {
		return nil, d
	}
	holder, owner := guard.From(ctx).SnapshotHolder()
	switch c, d := cut.ParseSnapshot(token, holder, owner); {
	case d != nil:
		return nil, d
	case c.Cluster != table.Cluster:
		return nil, kvpb.Detail(kvpb.Reason_REASON_WRONG_CLUSTER, "the snapshot belongs to cluster %v, this router to cluster %v", c.Cluster, table.Cluster)
	// This bounds the requests that a forged token can cause. It leaves room for splits that this router does not know.
	case len(c.Pins) > 4*len(table.Routes()):
		return nil, kvpb.Detail(kvpb.Reason_REASON_CUT_LOST, "the snapshot has more shards than the cluster: take another one")
	default:
		return c, nil
	}
}
