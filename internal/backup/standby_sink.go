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

// standbySink is the DeltaSink of a standby. It reads as any client does, and writes with an epoch that all
// shards have accepted from it.
//
// A write whose outcome is unknown may still be on its way, and could replace a later one. So the next write
// first takes a new epoch (B13).
type standbySink struct {
	*client.Client

	// mu is shared by the writes in flight. A change of the epoch waits for them, or it would make them fail.
	mu                sync.RWMutex
	mode              *kvpb.Mode
	floor             uint64
	checked           time.Time // when the shards were last seen to have the mode
	hasUncertainWrite atomic.Bool
}

// begin makes the next mode follow an epoch that was read from the cluster. No write is in flight.
func (s *standbySink) begin(modeEpoch uint64) { s.mode = &kvpb.Mode{Epoch: modeEpoch} }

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

// forgetPromotion removes the note that keeps a read-only shard from becoming a standby again (B12). No write
// is in flight.
func (s *standbySink) forgetPromotion(ctx context.Context) error {
	return s.raiseModeEpoch(ctx, kvpb.ModeKind_MODE_KIND_READ_ONLY, nil)
}

// raiseModeEpoch keeps the old mode if it fails. An epoch is thus only ever passed by its owner or by a new claim.
func (s *standbySink) raiseModeEpoch(ctx context.Context, kind kvpb.ModeKind, note []byte) error {
	next := &kvpb.Mode{Kind: kind, Epoch: s.mode.Epoch + 1, Note: note}
	if err := setMode(ctx, s.Client, next, s.floor); err != nil {
		return err
	}
	s.mode, s.checked = next, time.Now()
	s.hasUncertainWrite.Store(false)
	return nil
}

// setMode fails unless all shards have the mode afterwards.
func setMode(ctx context.Context, kv *client.Client, mode *kvpb.Mode, versionFloor uint64) error {
	modes, err := kv.SetMode(ctx, mode, versionFloor)
	return expectMode(mode, modes, err)
}

func expectMode(want *kvpb.Mode, modes []*kvpb.Mode, err error) error {
	if err == nil && (len(modes) != 1 || !proto.Equal(modes[0], want)) {
		return errModeDiffers
	}
	return err
}

// checkIfIdle lets a backup process that gets no deltas learn of a promotion. No write is in flight.
func (s *standbySink) checkIfIdle(ctx context.Context, interval time.Duration) error {
	if time.Since(s.checked) < 2*interval {
		return nil
	}
	s.checked = time.Now()
	modes, err := s.SetMode(ctx, nil, 0)
	return expectMode(s.mode, modes, err)
}

// write runs a call that returns its outcomes or one error.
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

func isUncertain(err error) bool { return err != nil && !errors.Is(err, client.ErrRefused) }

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
