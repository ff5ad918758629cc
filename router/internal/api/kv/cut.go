package kv

import (
	"cmp"
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/cut"
	"github.com/miruvor/miruvor/router/routing/parts"
)

// cuts holds what the router needs to take cluster-wide snapshots and keep them alive. Such a snapshot is called a
// cut.
type cuts struct {
	// This channel is a lock, which CreateCut holds while it takes a cut. Without the lock, two concurrent calls would
	// make each other fail.
	making            chan struct{}
	succeeded, failed prometheus.Counter
	renewals          *renewals

	snapshots        *prometheus.CounterVec
	snapshotRenewals *renewals
	rests            *sharedRests
}

func newCuts(registry prometheus.Registerer) cuts {
	results := promauto.With(registry).NewCounterVec(prometheus.CounterOpts{
		Name: "miruvor_router_cuts_total", Help: "Cuts for backups that this router has made or given up.",
	}, []string{"result"})
	snapshots := promauto.With(registry).NewCounterVec(prometheus.CounterOpts{
		Name: "miruvor_router_snapshots_total", Help: "Snapshots for clients that this router has made (ok), made by holding back writes (held), or given up.",
	}, []string{"result"})
	for _, result := range []string{"ok", "held", "failed"} {
		snapshots.WithLabelValues(result)
	}
	return cuts{
		making: make(chan struct{}, 1), renewals: &renewals{period: renewPinsEvery},
		snapshots: snapshots, snapshotRenewals: &renewals{period: renewSnapshotsEvery}, rests: &sharedRests{},
		succeeded: results.WithLabelValues("ok"), failed: results.WithLabelValues("failed"),
	}
}

var (
	createCut  = cutRow("create_cut", rightForCut)
	releaseCut = cutRow("release_cut", func(*kvpb.ReleaseCutRequest) access.Right { return access.Read })
)

func cutRow[M interface{ SizeVT() int }](action string, right func(M) access.Right) calls.Row[M] {
	return calls.Row[M]{
		Action: action, Scope: calls.Anywhere, Cost: calls.CostOfMessage[M],
		Ranges: func(m M) []calls.Range { return []calls.Range{{Right: right(m)}} },
		Audit:  func(M) *guard.Effect { return &guard.Effect{Target: guard.Span{}.String()} },
	}
}

// rightForCut lets each reader of all keys make a backup (B6). A hold of the history changes the shards, and an urgent cut
// ignores their limit on pauses.
func rightForCut(r *kvpb.CreateCutRequest) access.Right {
	if r.HoldHistory || r.Urgent || len(r.OnlyShardOf) > 0 {
		return access.Admin
	}
	return access.Read
}

// CreateCut takes a snapshot of all shards at one moment.
func (s *Service) CreateCut(ctx context.Context, r *kvpb.CreateCutRequest) (_ *kvpb.CreateCutResponse, err error) {
	call, d := createCut.Admit(ctx, s.calls, r)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	defer func() { call.Done(err) }()
	if _, d := s.calls.Dispatcher.Routes(); d != nil {
		return nil, kvpb.Error(d)
	}
	select {
	case s.cuts.making <- struct{}{}:
		defer func() { <-s.cuts.making }()
	default:
		return nil, kvpb.Errorf(kvpb.Reason_REASON_BUSY, "this router is making another cut: try again later")
	}
	deadline := time.Now().Add(maxCutTime)
	if _, ok := ctx.Deadline(); ok && s.calls.Deadline(ctx).Before(deadline) {
		deadline = s.calls.Deadline(ctx)
	}
	made := s.makeCut(ctx, cut.Config{HoldHistory: r.HoldHistory, OnlyShardOf: r.OnlyShardOf, Urgent: r.Urgent}, deadline)
	if made.Err != nil {
		s.cuts.failed.Inc()
		return nil, kvpb.Error(made.Err)
	}
	s.cuts.succeeded.Inc()
	// A backup waits for gates that no client may ever meet (G11).
	for _, g := range made.Gates {
		s.calls.Dispatcher.OpenIfObsolete(g)
	}
	if ctx.Err() != nil {
		s.awaitSteps(made.Cut.Releases(time.Now().Add(s.calls.DefaultTimeout)))
		return nil, status.FromContextError(ctx.Err()).Err()
	}
	// Log the new cut, unless it is for a continuous backup. Such a backup sets HoldHistory, and makes so many cuts
	// that they would flood the log.
	if !r.HoldHistory {
		s.config.Log.Info("made a cut", "shards", len(made.Cut.Pins), "attempts", made.Attempts, "pause", made.Pause)
	}
	return &kvpb.CreateCutResponse{
		Token: made.Cut.Token(), TimeMs: uint64(made.Time.UnixMilli()), PauseMs: uint32(made.Pause.Milliseconds()), Positions: made.Cut.Positions(),
		Gates: made.Gates,
	}, nil
}

// makeCut takes a cut. A cut.Maker decides which requests are needed, and makeCut sends them.
//
// Taking a cut may need several attempts, each of which briefly pauses the shards' writes. makeCut always finishes a
// running attempt, even if ctx ends, so that no shard is left paused.
func (s *Service) makeCut(ctx context.Context, c cut.Config, deadline time.Time) *cut.Result {
	c.Random = rand.Uint64
	maker := cut.NewMaker(c, deadline)
	var mu sync.Mutex // guards the variable maker
	answered := make(chan struct{}, 1)
	for {
		mu.Lock()
		work := maker.Next(time.Now(), s.calls.Routes.Table())
		mu.Unlock()
		for _, step := range work.Steps {
			s.startStep(step, func(r *kvpb.Response) {
				mu.Lock()
				defer mu.Unlock()
				if r == nil {
					maker.Moved(step)
				} else {
					maker.Answered(step, r)
				}
				select {
				case answered <- struct{}{}:
				default:
				}
			})
		}
		if work.Result != nil {
			return work.Result
		}
		if work.WakeAt.IsZero() {
			<-answered
			continue
		}
		for wakeAt := s.cuts.rests.delay(c.Snapshot, work, deadline); time.Now().Before(wakeAt) || ctx.Err() != nil; {
			select {
			case <-time.After(time.Until(wakeAt)):
				wakeAt = s.cuts.rests.delay(c.Snapshot, cut.Work{}, deadline)
			case <-s.calls.Stopping:
				return &cut.Result{Err: s.calls.CheckServing()}
			case <-ctx.Done():
				return &cut.Result{Err: kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "the client canceled the cut")}
			}
		}
	}
}

// startStep sends one step of a cut. A step is a request for one shard to take, renew or release its part of the cut.
// It runs with the router's permissions, instead of a user's.
//
// The callback gets the response. The response is nil if the shard has left the routing table, for example after a
// split.
func (s *Service) startStep(step *cut.Step, respond func(*kvpb.Response)) {
	ctx := guard.Trusted(context.Background())
	if step.Store != 0 {
		s.calls.Dispatcher.StartAtStore(ctx, step.Store, step.Pin.Shard, step.Request, step.Deadline, respond)
		return
	}
	s.calls.Dispatcher.StartPinned(ctx, dispatch.Pinned{
		Pin: step.Pin, Request: step.Request, Deadline: step.Deadline, Respond: respond, Moved: func(*parts.Doubt) { respond(nil) },
	})
}

// awaitSteps sends the given steps, and waits for the responses. Each step asks one shard to renew or release its part
// of a cut. It reports whether a part is lost. Other failures are ignored: at worst that part expires, and the next read
// of it reports an error.
func (s *Service) awaitSteps(steps []*cut.Step) (isLost bool) {
	var open sync.WaitGroup
	var lost atomic.Bool
	open.Add(len(steps))
	for _, step := range steps {
		s.startStep(step, func(r *kvpb.Response) {
			if r.GetError().GetReason() == kvpb.Reason_REASON_CUT_LOST {
				lost.Store(true)
			}
			open.Done()
		})
	}
	open.Wait()
	return lost.Load()
}

// ReleaseCut tells the stores to drop a cut. It succeeds even if the cut is already gone, or some stores are down.
func (s *Service) ReleaseCut(ctx context.Context, r *kvpb.ReleaseCutRequest) (_ *kvpb.ReleaseCutResponse, err error) {
	call, d := releaseCut.Admit(ctx, s.calls, r)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	defer func() { call.Done(err) }()
	c, d := s.parseCut(r.Token)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	s.awaitSteps(c.Releases(s.calls.StepDeadline(ctx)))
	return &kvpb.ReleaseCutResponse{}, nil
}

func (s *Service) parseCut(token []byte) (*cut.Cut, *kvpb.ErrorDetail) {
	table, d := s.calls.Dispatcher.Routes()
	if d != nil {
		return nil, d
	}
	c, d := cut.Parse(token)
	if d == nil && c.Cluster != table.Cluster {
		return nil, kvpb.Detail(kvpb.Reason_REASON_WRONG_CLUSTER, "the cut belongs to cluster %v, this router to cluster %v", c.Cluster, table.Cluster)
	}
	return c, d
}

var scanCut = calls.Row[*kvpb.ScanCutRequest]{Action: "scan", Cost: calls.CostOfMessage[*kvpb.ScanCutRequest]}

// RecordsOfCut is like Records, but reads from a cut (B4). The caller needs the same permissions: knowing the token that
// identifies the cut grants no access.
func (s *Service) RecordsOfCut(ctx context.Context, r *kvpb.ScanCutRequest, send Sender) error {
	r.Scan = cmp.Or(r.Scan, &kvpb.ScanRequest{})
	if r.Scan.Stale != nil {
		return kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "a scan of a cut cannot be stale: only one store has each shard's part")
	}
	call, d := scanCut.Admit(ctx, s.calls, r)
	if d != nil {
		return kvpb.Error(d)
	}
	c, d := s.parseCut(r.Token)
	if d != nil {
		return kvpb.Error(d)
	}
	return s.scanPinned(call, c, r.Scan, send, func(r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error {
		return s.config.Scanner.Admit(call.Context, r, func() error { return s.config.Scanner.SendCut(call.Context, c, r, send) })
	})
}
