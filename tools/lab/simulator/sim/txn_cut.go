package sim

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/cut"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/request"
)

// Simulated backups take their consistent snapshots with the real package router/routing/cut. The checker treats a
// backup as a transaction that reads all keys. So, as in any such read, the balances of the bank workload's accounts
// must add up to zero. A backup that includes a client's write must also include that client's earlier writes.

// These are the simulated stores' time limits for a cut.
//   - cutPause is how long a shard may pause its writes for the cut.
//   - cutWait is the longest time from the cut's first step until that pause.
//   - pinLifetime is the idle time after which a shard discards its part of the snapshot (its pin).
const (
	cutPause    = 50 * millisecond
	cutWait     = 700 * millisecond
	pinLifetime = 300 * millisecond
)

// backUp makes one backup after another.
func (t *teller) backUp() {
	b := t.bank
	if t.idle = b.closed; t.idle {
		return
	}
	t.do(b.reading(backupCut, b.allKeys()), func() { b.after(b.between(20*millisecond, 200*millisecond), t.backUp) })
}

// backup is a cut or a client's snapshot, which a router makes and then reads.
type backup struct {
	router       *router
	call         *bankCall
	respond      func(*kvpb.Response)
	maker        *cut.Maker // takes the consistent snapshot; nil once that has succeeded or failed
	cut          *cut.Cut
	start, limit []byte // the range to read; nil for all keys
	records      []*kvpb.Record
	readAll      func() // begins to read the consistent snapshot
}

func (r *router) serveCut(c *bankCall, respond func(*kvpb.Response)) {
	k := &backup{router: r, call: c, respond: respond}
	k.readAll = func() { k.read(k.cut.Pins, nil) }
	k.begin(cut.Config{})
}

func (k *backup) begin(config cut.Config) {
	r := k.router
	config.DrainTimeout, config.StepTimeout = (2 * drainLimit).duration(), r.bank.limit.duration()
	config.FirstBackoff, config.MaxBackoff, config.Random = (20 * millisecond).duration(), (100 * millisecond).duration(), r.bank.rng.Uint64
	k.maker = cut.NewMaker(config, r.now().Add((100 * millisecond).duration()))
	k.advance()
}

func (k *backup) advance() {
	r, maker := k.router, k.maker
	if maker == nil {
		return
	}
	work := maker.Next(r.now(), r.cache.Table())
	for _, s := range work.Steps {
		f := k.flightOf(s)
		f.respond = func(response *kvpb.Response) {
			maker.Answered(s, response)
			k.advance()
		}
		f.moved = func(*kvpb.ErrorDetail) {
			maker.Moved(s)
			k.advance()
		}
		r.launch(f)
	}
	if !work.WakeAt.IsZero() {
		r.after(r.until(work.WakeAt), k.advance)
	}
	if work.Result == nil {
		return
	}
	k.maker, k.cut = nil, work.Result.Cut
	if k.cut == nil {
		k.respond(kvpb.ErrorResponse(work.Result.Err))
		return
	}
	if work.Result.Held {
		r.bank.counts.HeldSnapshots++
	}
	r.after(r.bank.between(0, 40*millisecond), k.readAll)
}

func (k *backup) flightOf(s *cut.Step) *flight {
	return &flight{step: &transact.Step{Request: s.Request, Pin: s.Pin, Deadline: s.Deadline}, store: s.Store, call: k.call, respond: func(*kvpb.Response) {}}
}

// A pin is the snapshot that one shard keeps for a backup. read scans the given pins one after another. The scan of
// pins[0] starts at the given key.
func (k *backup) read(pins []cut.Pin, from []byte) {
	if len(pins) == 0 {
		if k.call.kind == backupCut {
			k.router.bank.counts.Cuts++
		}
		k.end(k.call.answerFrom(k.records))
		return
	}
	k.askPin(pins[0], k.cut.Page(pins[0], &kvpb.ScanPageRequest{Start: from, End: k.limit, Limit: 4}), func(response *kvpb.Response) {
		got := response.GetPinPage()
		k.records = append(k.records, got.GetRecords()...)
		switch {
		case got == nil:
			k.end(response)
		case got.More:
			k.read(pins, append(slices.Clone(got.Last), 0))
		default:
			k.read(pins[1:], k.start)
		}
	})
}

func (k *backup) askPin(pin cut.Pin, read *kvpb.Request, respond func(*kvpb.Response)) {
	r := k.router
	f := k.flightOf(&cut.Step{Request: read, Pin: parts.Pin{Shard: pin.Shard}, Store: pin.Store, Deadline: r.now().Add(r.bank.limit.duration())})
	f.respond = respond
	r.launch(f)
}

func (k *backup) end(response *kvpb.Response) {
	for _, s := range k.cut.Releases(k.router.now().Add(tryTimeout.duration())) {
		k.router.launch(k.flightOf(s))
	}
	k.respond(response)
}

// The rest of this file has the scripted scenarios for backups. If a scenario makes the backup's cut fail, the
// simulated router takes a new one.

// holdCutStep delays one step of a backup's cut on the given shards. The step's requests are held back until the
// returned gate is released.
func (s bankScene) holdCutStep(step kvpb.CutStep, shards ...ident.ShardID) *gate {
	return s.holdIf(func(f *flight) bool {
		return f.step.Request.GetCutStep().GetStep() == step && slices.Contains(shards, f.step.Pin.Shard)
	})
}

// beginBackup begins a backup, and waits until the request filter g has held back one of the backup's requests.
func (s bankScene) beginBackup(g *gate) {
	s.begin(s.reading(backupCut, s.keys()))
	s.awaitHeld(g)
}

// writesBetweenPins lets the first shard take its snapshot for a backup, and delays the second shard's snapshot. In
// between, it writes to the first shard and then to the second. The backup must not include the second write without
// the first (B3).
func writesBetweenPins(s bankScene) {
	pins := s.holdCutStep(kvpb.CutStep_CUT_STEP_PIN, otherShard)
	s.holdCutStep(kvpb.CutStep_CUT_STEP_CONFIRM, otherShard)
	s.beginBackup(pins)
	s.advance(10 * millisecond)
	s.run(s.set(s.notes[0]))
	s.run(s.set(s.notes[1]))
	s.release(pins)
	s.advance(15 * millisecond)
}

// commitAfterDrain tests that a backup never contains half of a money transfer (B3). A backup first waits for
// prepared transactions to finish (the drain), and then takes a snapshot of each shard. The scenario commits a
// transfer between these two steps. When the snapshots are due, only one of the two shards has applied its write.
func commitAfterDrain(s bankScene) {
	pins := s.holdCutStep(kvpb.CutStep_CUT_STEP_PIN, homeShard, otherShard)
	s.beginBackup(pins)
	s.hold(request.TxnFinish)
	s.run(s.pay(s.accounts[0], s.accounts[1]))
	s.release(pins)
	s.advance(cutPause)
}

// deposedLeaderPins lets a deposed leader pin its shard, that is, take the shard's snapshot for a backup. That
// snapshot lacks a write of the new leader, while the other shard's snapshot includes an even later write. The backup
// must not combine the two snapshots (B3).
func deposedLeaderPins(s bankScene) {
	pins := s.holdCutStep(kvpb.CutStep_CUT_STEP_PIN, homeShard, otherShard)
	s.beginBackup(pins)
	s.advance(20 * millisecond) // time for the leader to apply all its entries
	deposed := s.leader(homeShard)
	if deposed == nil {
		return
	}
	deposed.ticksPaused = true
	s.network.isolate(deposed.id)
	s.await("another store leads", func() bool { return s.leader(homeShard) != deposed })
	if successor, cache := s.leader(homeShard), &s.routers[0].cache; successor != nil {
		// Route the following writes straight to the new leader. The scenario needs the old leader to take an
		// outdated snapshot for the backup. It would take none if it had an uncommitted write in its log.
		cache.Confirm(cache.Table().Shard(homeShard), successor.id)
	}
	s.run(s.set(s.notes[0]))
	s.run(s.set(s.notes[1]))
	s.release(pins)
	s.advance(cutPause)
	deposed.ticksPaused = false
	s.network.heal()
}

// pinLostDuringBackup tests a backup that loses a pin (B5). The backup reads the first shard, and is then held back.
// Meanwhile a transfer changes both shards, and the second shard's pin expires. The backup must not go on with newer
// data, because it would then contain half of the transfer.
func pinLostDuringBackup(s bankScene) {
	s.beginBackup(s.holdIf(func(f *flight) bool { return f.step.Request.GetPinPage() != nil && f.step.Pin.Shard == otherShard }))
	s.run(s.pay(s.accounts[0], s.accounts[1]))
	s.advance(pinLifetime + 3*tick)
}
