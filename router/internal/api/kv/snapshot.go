package kv

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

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

// snapshotCall is a request for a snapshot. Admission finds its ranges, and counts its shards.
type snapshotCall struct {
	*kvpb.CreateSnapshotRequest

	service  *Service
	snapshot *cut.Snapshot
	shards   int
}

var createSnapshot = calls.Row[*snapshotCall]{
	Action: "create_snapshot", Prepare: prepareSnapshot,
	Cost: func(r *snapshotCall) calls.Cost { return calls.Cost{Requests: r.shards, Bytes: r.SizeVT()} },
}

// CreateSnapshot fixes the state of a range. It needs the rights of a scan, and is charged for each shard.
func (s *Service) CreateSnapshot(ctx context.Context, r *kvpb.CreateSnapshotRequest) (*kvpb.CreateSnapshotResponse, error) {
	admitted := &snapshotCall{CreateSnapshotRequest: r, service: s}
	call, d := createSnapshot.Admit(ctx, s.calls, admitted)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	snapshot := admitted.snapshot
	start, end := snapshot.Bounds()
	call.Caller.NoteRange(guard.Snapshots, guard.Span{Start: start, End: end})
	// The shards must record their changes before they are pinned (B34).
	var origin *watch.Origin
	if r.WithWatch {
		var err error
		if origin, err = s.config.Watches.Prepare(call, &kvpb.WatchRequest{Prefix: r.Prefix, Start: r.Start, End: r.End}); err != nil {
			return nil, err
		}
	}
	c, err := s.takeSnapshot(ctx, snapshot, time.Now().Add(min(maxCutTime, time.Until(s.calls.Deadline(ctx)))))
	if err != nil {
		return nil, err
	}
	response := &kvpb.CreateSnapshotResponse{Token: c.Token()}
	if origin != nil {
		response.ResumeToken = origin.Token(c.Positions())
	}
	return response, nil
}

func prepareSnapshot(c calls.Call, r *snapshotCall) (d *kvpb.ErrorDetail) {
	ranges, err := scan.Divide(c.Keys, &kvpb.ScanRequest{Prefix: r.Prefix, Start: r.Start, End: r.End}).Ranges(c.Context, "create_snapshot")
	if err != nil {
		return kvpb.DetailOf(err)
	}
	r.snapshot, r.shards, d = r.service.describeSnapshot(c, ranges)
	return d
}

// describeSnapshot returns the caller's snapshot of some ascending ranges, and the number of its shards.
func (s *Service) describeSnapshot(c calls.Call, ranges []*kvpb.SnapshotRange) (*cut.Snapshot, int, *kvpb.ErrorDetail) {
	table, d := s.calls.Dispatcher.Routes()
	if d != nil {
		return nil, 0, d
	}
	snapshot := &cut.Snapshot{Keyspace: prefixOf(c.Keys), Ranges: ranges}
	snapshot.Holder, snapshot.Owner = c.Caller.SnapshotHolder()
	snapshot.Hashes = partition.OfKeys(snapshot.Bounds())
	return snapshot, len(table.Overlapping(snapshot.Hashes)), nil
}

func (s *Service) takeSnapshot(ctx context.Context, snapshot *cut.Snapshot, deadline time.Time) (*cut.Cut, error) {
	made := s.makeCut(ctx, cut.Config{Snapshot: snapshot}, deadline)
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
	return made.Cut, nil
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

var (
	getSnapshot     = calls.Row[*kvpb.BatchGetRequest]{Action: batchGet.Action, Prepare: prepareGets, Cost: costOfGets}
	releaseSnapshot = calls.Row[*kvpb.ReleaseSnapshotRequest]{Action: "release_snapshot", Scope: calls.Anywhere}
	// A scan is admitted in two steps, because its token decides whether its keys select a namespace.
	scanSnapshot   = calls.Row[*kvpb.ScanRequest]{Action: scanLive.Action, Scope: calls.Anywhere, Cost: scanLive.Cost}
	keysOfSnapshot = calls.Row[any]{Action: scanLive.Action}
)

// GetSnapshot is like BatchGet, but reads from a snapshot. The loss of the snapshot fails the whole call.
func (s *Service) GetSnapshot(ctx context.Context, r *kvpb.GetSnapshotRequest) (*kvpb.BatchGetResponse, error) {
	batch := &kvpb.BatchGetRequest{Keys: r.Keys, OmitValues: r.OmitValues, WithTypes: r.WithTypes}
	call, d := getSnapshot.Admit(ctx, s.calls, batch)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	c, d := s.openSnapshotAt(call, r.Token, batch.Keys)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	all, err := s.getEach(call.Context, batch, func(ctx context.Context, get *kvpb.Request, deadline time.Time, respond func(*kvpb.Response)) {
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

// RecordsOfSnapshot is like Records, but reads from a snapshot.
func (s *Service) RecordsOfSnapshot(ctx context.Context, of *kvpb.ScanSnapshotRequest, send Sender) error {
	r := cmp.Or(of.Scan, &kvpb.ScanRequest{})
	if r.Stale != nil {
		return kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "a scan of a snapshot cannot be stale: only one store has each shard's part")
	}
	call, d := scanSnapshot.Admit(ctx, s.calls, r)
	if d != nil {
		return kvpb.Error(d)
	}
	c, d := s.parseSnapshot(call.Caller, of.Token)
	if d != nil {
		return kvpb.Error(d)
	}
	var selecting any
	unbounded := len(r.Prefix)+len(r.Start)+len(r.End) == 0
	if !unbounded || len(c.Snapshot.Keyspace) > 0 { // otherwise its bounds are the snapshot's, which are full keys
		selecting = r
	}
	call, d = keysOfSnapshot.Admit(ctx, s.calls, selecting)
	if d = cmp.Or(d, checkKeyspace(call.Keys, c)); d != nil {
		return kvpb.Error(d)
	}
	if unbounded {
		r.Start, r.End = call.Keys.PlainRange(c.Snapshot.Bounds())
	}
	return s.scanPinned(call, c, r, send, func(r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error {
		s.renewIfDue(c) // a scan without records is a read too
		return s.config.Scanner.SendSnapshot(call.Context, c, r, send)
	})
}

// ReleaseSnapshot succeeds even if the snapshot has ended, and does not wait for stores that are down. No quota
// refuses it, because it frees an allowance.
func (s *Service) ReleaseSnapshot(ctx context.Context, r *kvpb.ReleaseSnapshotRequest) (*kvpb.ReleaseSnapshotResponse, error) {
	call, d := releaseSnapshot.Admit(ctx, s.calls, r)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	c, d := s.parseSnapshot(call.Caller, r.Token)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	releases := c.Releases(s.calls.StepDeadline(ctx))
	call.Caller.ChargeMore(len(releases), r.SizeVT())
	s.awaitSteps(releases)
	return &kvpb.ReleaseSnapshotResponse{}, nil
}

// openSnapshotAt is parseSnapshot for reads of the given full keys.
func (s *Service) openSnapshotAt(call calls.Call, token []byte, full [][]byte) (*cut.Cut, *kvpb.ErrorDetail) {
	c, d := s.parseSnapshot(call.Caller, token)
	if d != nil {
		return nil, d
	}
	if d := checkKeyspace(call.Keys, c); d != nil {
		return nil, d
	}
	for _, key := range full {
		if !c.Snapshot.Covers(key, append(slices.Clip(key), 0)) {
			return nil, kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT,
				"the key %.64q is outside the snapshot's range: take a wider snapshot", call.Keys.PlainKey(key))
		}
	}
	return c, nil
}

// checkKeyspace refuses any keyspace but that in which the snapshot was taken.
func checkKeyspace(keys *plainkeys.Keyspace, c *cut.Cut) *kvpb.ErrorDetail {
	switch {
	case bytes.Equal(c.Snapshot.Keyspace, prefixOf(keys)):
		return nil
	case keyspace.InNamespace(prefixOf(keys)) && bytes.Equal(c.Snapshot.Keyspace, prefixOf(keys.OtherLayout())):
		return kvpb.Detail(kvpb.Reason_REASON_CUT_LOST, "the snapshot has ended, because its namespace has changed its layout: take another one")
	}
	return kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the snapshot belongs to another database: use the client that took it")
}

func (s *Service) parseSnapshot(caller *guard.Caller, token []byte) (*cut.Cut, *kvpb.ErrorDetail) {
	table, d := s.calls.Dispatcher.Routes()
	if d != nil {
		return nil, d
	}
	holder, owner := caller.SnapshotHolder()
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
