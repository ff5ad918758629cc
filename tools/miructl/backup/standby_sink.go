package backup

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// errModeDiffers says that not all shards have accepted a mode.
var errModeDiffers = errors.New("another process has changed the mode of the cluster")

// standbySink is the DeltaSink through which a standby writes. It reads like any client. Each write carries the mode
// epoch that all shards have last accepted from this process.
//
// A write with an unknown outcome may still be on its way, and could overwrite a later write. The sink therefore
// raises the mode epoch before the next write, which makes the shards refuse the delayed write (B13).
type standbySink struct {
	*client.Client

	// mu guards the fields mode, floor and checked. Writes in flight hold a read lock. A change of the mode epoch
	// waits for these writes, because they would otherwise fail.
	mu sync.RWMutex
	// mode is the mode that all shards have last accepted.
	mode *kvpb.Mode
	// floor is the version that the shards' next versions must exceed. Each change of the mode carries it.
	floor uint64
	// checked is when all shards were last seen to have the mode.
	checked time.Time
	// hasUncertainWrite says that a write under the current mode epoch had an unknown outcome.
	hasUncertainWrite atomic.Bool
}

// begin sets the mode epoch that was read from the cluster, so that the next mode gets a higher epoch. No write may
// be in flight.
func (s *standbySink) begin(modeEpoch uint64) { s.mode = &kvpb.Mode{Epoch: modeEpoch} }

// setMode gives all shards a mode of this kind with a note, under the next mode epoch.
func (s *standbySink) setMode(ctx context.Context, kind kvpb.ModeKind, note standbyNote) error {
	text, err := json.Marshal(note)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.floor = note.Version
	return s.raiseModeEpoch(ctx, kind, text)
}

// forgetPromotion removes the note that a former promotion has left in the shards. A read-only shard with that note
// refuses to become a standby again (B12). No write may be in flight.
func (s *standbySink) forgetPromotion(ctx context.Context) error {
	return s.raiseModeEpoch(ctx, kvpb.ModeKind_MODE_KIND_READ_ONLY, nil)
}

// raiseModeEpoch sets a mode with the next mode epoch on all shards. If that fails, the sink keeps its old mode, and
// a retry uses the same number again. A process therefore cannot overtake another process's mode epoch, except
// through Standby.claim.
func (s *standbySink) raiseModeEpoch(ctx context.Context, kind kvpb.ModeKind, note []byte) error {
	next := &kvpb.Mode{Kind: kind, Epoch: s.mode.Epoch + 1, Note: note}
	if err := setMode(ctx, s.Client, next, s.floor); err != nil {
		return err
	}
	s.mode, s.checked = next, time.Now()
	s.hasUncertainWrite.Store(false)
	return nil
}

// setMode sends a mode to all shards. It fails unless all of them have that mode afterwards.
func setMode(ctx context.Context, kv *client.Client, mode *kvpb.Mode, versionFloor uint64) error {
	modes, err := kv.SetMode(ctx, mode, versionFloor)
	return expectMode(mode, modes, err)
}

// expectMode fails with errModeDiffers unless all shards have reported the expected mode. If it is given an error, it
// returns that error instead.
func expectMode(want *kvpb.Mode, modes []*kvpb.Mode, err error) error {
	if err == nil && (len(modes) != 1 || !proto.Equal(modes[0], want)) {
		return errModeDiffers
	}
	return err
}

// checkIfIdle checks that the shards still have the sink's mode, unless that was confirmed within the last two
// intervals. This is how a standby that gets no deltas learns of a promotion. No write may be in flight.
func (s *standbySink) checkIfIdle(ctx context.Context, interval time.Duration) error {
	if time.Since(s.checked) < 2*interval {
		return nil
	}
	s.checked = time.Now()
	modes, err := s.SetMode(ctx, nil, 0)
	return expectMode(s.mode, modes, err)
}

// write runs a writing call under the current mode epoch, and remembers if any of its outcomes is unknown.
func (s *standbySink) write(ctx context.Context, call func(client.StandbyWriter) ([]client.Outcome, error)) ([]client.Outcome, error) {
	if err := s.fenceUncertainWrites(ctx); err != nil {
		return nil, err
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	outcomes, err := call(s.StandbyWriter(s.mode.Epoch))
	if isUncertain(err) || slices.ContainsFunc(outcomes, func(o client.Outcome) bool { return isUncertain(o.Err) }) {
		s.hasUncertainWrite.Store(true)
	}
	return outcomes, err
}

// isUncertain reports whether a write that has ended with the given error may still have taken effect.
func isUncertain(err error) bool { return err != nil && !errors.Is(err, client.ErrRefused) }

// fenceUncertainWrites raises the mode epoch if an earlier write may still be on its way.
func (s *standbySink) fenceUncertainWrites(ctx context.Context) error {
	if !s.hasUncertainWrite.Load() {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.hasUncertainWrite.Load() {
		return nil
	}
	return s.raiseModeEpoch(ctx, s.mode.Kind, s.mode.Note)
}

func (s *standbySink) Put(ctx context.Context, records []*kvpb.Record, ifAbsent bool) ([]client.Outcome, error) {
	return s.BatchWrite(ctx, putOps(records, ifAbsent)...)
}

func (s *standbySink) BatchWrite(ctx context.Context, ops ...client.Op) ([]client.Outcome, error) {
	return s.write(ctx, func(w client.StandbyWriter) ([]client.Outcome, error) { return w.BatchWrite(ctx, ops...) })
}

func (s *standbySink) BatchLoad(ctx context.Context, loads ...client.LoadOp) ([]client.Outcome, error) {
	return s.write(ctx, func(w client.StandbyWriter) ([]client.Outcome, error) { return w.BatchLoad(ctx, loads...) })
}

func (s *standbySink) Load(ctx context.Context, key []byte, p client.Piece, options ...client.WriteOption) (got client.Write, err error) {
	_, err = s.write(ctx, func(w client.StandbyWriter) (_ []client.Outcome, err error) {
		got, err = w.Load(ctx, key, p, options...)
		return nil, err
	})
	return got, err
}

func (s *standbySink) Edit(ctx context.Context, r *kvpb.StandbyEditRequest) (applied bool, err error) {
	_, err = s.write(ctx, func(w client.StandbyWriter) (_ []client.Outcome, err error) {
		applied, err = w.Edit(ctx, r)
		return nil, err
	})
	return applied, err
}
