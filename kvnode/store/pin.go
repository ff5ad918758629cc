package store

import (
	"errors"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// pin is the snapshot of one shard for one cut. pin_cut.go takes it; this file serves and ends it.
//
// It belongs to the shard's worker, but refers to no replica: it stays readable after the replica has
// stopped leading, has moved or has split (B4). It lives in memory only, so a restart leaves nothing
// to clean up.
type pin struct {
	cut      uint64
	shard    ident.ShardID
	space    engine.Space
	snapshot engine.Snapshot
	// The shard's applied index and time in the snapshot.
	index, timeMs uint64
	history       fsm.History   // in the snapshot
	row           *metapb.Shard // of the replica that took it
	// untilMs is when it expires, in the store's Elapsed.
	untilMs uint64
}

// workerCuts holds the attempts and pins of one worker's shards.
type workerCuts struct {
	feature
	attempts []*cutAttempt
	pins     []*pin // confirmed
}

// isOfCut reports whether the request is for workerCuts.
func (r *Request) isOfCut() bool {
	switch r.Call.Call.(type) {
	case *kvpb.Request_CutStep, *kvpb.Request_PinPage, *kvpb.Request_PinGet:
		return true
	}
	return false
}

// handleRequest takes a step of a cut or a page of a pin. h is nil if the shard has no replica here.
func (wc *workerCuts) handleRequest(h *replicaHandle, r *Request, now uint64) {
	if ask := r.Call.GetPinPage(); ask != nil {
		wc.readPin(r, ask, now)
		return
	}
	if ask := r.Call.GetPinGet(); ask != nil {
		wc.readPin(r, ask, now)
		return
	}
	switch step := r.Call.GetCutStep().GetStep(); step {
	case kvpb.CutStep_CUT_STEP_DRAIN:
		wc.begin(h, r, now)
	case kvpb.CutStep_CUT_STEP_PIN:
		wc.beginPause(h, r, now)
	case kvpb.CutStep_CUT_STEP_CONFIRM:
		wc.confirm(h, r, now)
	case kvpb.CutStep_CUT_STEP_RENEW:
		wc.renewPin(r, now)
	case kvpb.CutStep_CUT_STEP_RELEASE:
		wc.release(h, r)
	default:
		r.refuse(refused(kvpb.Reason_REASON_UNIMPLEMENTED, r.shard(), "this store does not know step %d of a cut; upgrade it to the router's version", step))
	}
}

// pinRead is a request for a page of a pin, or for an op on it.
type pinRead interface {
	GetCut() uint64
	GetIndex() uint64
}

// readPin passes a read to a reader. The snapshot holds no prepared part, so no lock concerns it.
func (wc *workerCuts) readPin(r *Request, ask pinRead, now uint64) {
	p := wc.usePin(ask.GetCut(), r.shard(), now)
	switch code := collection.CodeOf(r.Call.GetPinGet().GetGet().GetOp()); {
	case p == nil || p.index != ask.GetIndex():
		r.refuse(wc.store.noPin(r.shard()))
	case r.Call.GetPinPage().GetPage() == nil && r.Call.GetPinPage().GetChangedAfter() == nil && (!code.Known() || code.Writes()):
		r.refuse(refused(kvpb.Reason_REASON_INVALID_ARGUMENT, r.shard(), "the read of a cut names no range, and no op that only reads"))
	default:
		p.snapshot.Retain()
		r.pin = p
		wc.worker.confirmed = append(wc.worker.confirmed, r)
	}
}

// usePin renews and returns a pin, or returns nil.
func (wc *workerCuts) usePin(cut uint64, shard ident.ShardID, now uint64) *pin {
	for _, p := range wc.pins {
		if p.cut == cut && p.shard == shard {
			p.untilMs = now + uint64(wc.store.config.PinLifetime.Milliseconds())
			return p
		}
	}
	return nil
}

// readPinPage runs on a reader. Records expire by the time of the pin, so all its pages agree.
func (r *Request) readPinPage() {
	var page *kvpb.ScanPageResponse
	var err error
	if ask := r.Call.GetPinPage(); ask.Page != nil {
		page, err = r.readPage(r.pin.snapshot, ask.Page, readTime{shard: r.pin.timeMs, leader: r.pin.timeMs})
	} else {
		page, err = r.readChanged(ask.ChangedAfter)
	}
	if errors.Is(err, errReplyBudgetFull) {
		r.awaitReservation()
		return
	}
	r.releaseView()
	if err != nil {
		r.respond(r.failedRead(err))
		return
	}
	r.respond(&kvpb.Response{Answer: &kvpb.Response_PinPage{PinPage: page}})
}

func (wc *workerCuts) renewPin(r *Request, now uint64) {
	if wc.usePin(r.Call.GetCutStep().Cut, r.shard(), now) == nil {
		r.refuse(wc.store.noPin(r.shard()))
		return
	}
	r.respondToStep(&kvpb.CutStepResponse{})
}

// release undoes whatever a cut has done at the shard.
func (wc *workerCuts) release(h *replicaHandle, r *Request) {
	cut := r.Call.GetCutStep().Cut
	if h != nil && h.cut != nil && h.cut.id == cut {
		wc.endAttempt(h.cut, wc.store.cutLost(h.shard, "the cut was released"))
	}
	wc.dropPins(func(p *pin) bool { return p.cut == cut && p.shard == r.shard() })
	r.respondToStep(&kvpb.CutStepResponse{})
}

// tick enforces the bounds on pauses and pins (B5).
func (wc *workerCuts) tick() {
	if len(wc.attempts)+len(wc.pins) == 0 {
		return
	}
	s, now := wc.store, wc.store.config.Raft.Elapsed()
	for _, a := range slices.Clone(wc.attempts) {
		if d := wc.checkAttempt(a, now); d != nil {
			wc.endAttempt(a, d)
		}
	}
	cause, lost := "expired", wc.dropPins(func(p *pin) bool { return p.untilMs <= now })
	if lost == 0 && s.diskLow.Load() {
		cause, lost = "disk_low", wc.dropPins(func(*pin) bool { return true })
	}
	if lost > 0 {
		s.metrics.pins.lost.WithLabelValues(cause).Add(float64(lost))
		s.log.Warn("dropped the pins of a cut; a backup that still reads them starts over", "cause", cause, "shards", lost)
	}
}

// dropPins ends the confirmed pins that match, and counts them. Pages that are being read complete.
func (wc *workerCuts) dropPins(match func(*pin) bool) (dropped int) {
	wc.pins = slices.DeleteFunc(wc.pins, func(p *pin) bool {
		if !match(p) {
			return false
		}
		dropped++
		wc.worker.applier.jobs.post(job{task: dropPin{p}})
		return true
	})
	wc.store.metrics.pins.held.Sub(float64(dropped))
	return dropped
}

// dropPin runs on the applier, because releasing a snapshot may wait for the engine.
type dropPin struct{ pin *pin }

func (t dropPin) execute(*applier) bool {
	t.abandon()
	return true
}

func (t dropPin) abandon() { t.pin.snapshot.Release() }

// close ends all attempts and pins. The applier must be closed after it.
func (wc *workerCuts) close() {
	for _, a := range slices.Clone(wc.attempts) {
		wc.endAttempt(a, wc.store.shuttingDown(a.replica.shard))
	}
	wc.dropPins(func(*pin) bool { return true })
}

func (r *Request) respondToStep(response *kvpb.CutStepResponse) {
	response.Store = uint64(r.store.config.Store)
	r.respond(&kvpb.Response{Answer: &kvpb.Response_CutStep{CutStep: response}})
}

func (s *Store) noPin(shard ident.ShardID) *kvpb.ErrorDetail {
	return s.cutLost(shard, "store %v no longer has shard %v as it was at the cut: the store has restarted or is short of disk space, "+
		"or the cut was released or not scanned for %v", s.config.Store, shard, s.config.PinLifetime)
}

// cutLost is a refusal that routers do not retry.
func (s *Store) cutLost(shard ident.ShardID, format string, args ...any) *kvpb.ErrorDetail {
	d := refused(kvpb.Reason_REASON_CUT_LOST, shard, format, args...)
	d.Store = uint64(s.config.Store)
	return d
}

// pinMetrics describe cuts.
type pinMetrics struct {
	held   prometheus.Gauge
	lost   *prometheus.CounterVec
	pauses prometheus.Histogram
}

func newPinMetrics(r prometheus.Registerer) pinMetrics {
	f := promauto.With(r)
	m := pinMetrics{
		held: f.NewGauge(prometheus.GaugeOpts{Name: "miruvor_store_pins", Help: "Snapshots of shards that are held for backups."}),
		lost: f.NewCounterVec(prometheus.CounterOpts{
			Name: "miruvor_store_pins_lost_total", Help: "Snapshots for backups that were dropped without a release.",
		}, []string{"cause"}),
		pauses: f.NewHistogram(prometheus.HistogramOpts{
			Name: "miruvor_store_cut_pause_seconds", Help: "Time for which a shard held writes back for a backup.",
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 10),
		}),
	}
	m.lost.WithLabelValues("expired")
	m.lost.WithLabelValues("disk_low")
	return m
}
