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

// errModeDiffers says that a shard does not have the mode that this process has set.
var errModeDiffers = errors.New("another process has changed the mode of the cluster, or a shard has lost it")

// standbySink writes the keys of a backup to a standby cluster. Its reads are ordinary client reads. Each write
// carries a fencing token (Mode.Epoch), which this process has stored in all shards beforehand.
//
// A write with an unknown outcome may still be on its way, and could overwrite a later write. The sink therefore
// increments the token before the next write, which makes the shards refuse the delayed write (B13).
type standbySink struct {
	*client.Client

	// mu guards the next four fields. Each write holds a read lock while it is in flight, so that the fencing token
	// (mode.Epoch) cannot change meanwhile. The shards would refuse a write with an outdated token.
	mu sync.RWMutex
	// mode is the value of the last successful SetMode request to all shards.
	mode *kvpb.Mode
	// floor is the highest key version that the primary is known to have assigned. Each SetMode request tells the
	// standby's shards to assign only higher versions. So the standby does not reuse a version of the primary.
	floor uint64
	// checked is the last time at which this process checked that it still controls the standby. Setting or reading
	// the shards' kvpb.Mode counts as such a check.
	checked time.Time
	// signs are those of the shards' last answer.
	signs lossSigns
	// hasUncertainWrite says that a write had an unknown outcome, and may still take effect. It is cleared once the
	// shards have a new fencing token, which makes them refuse that write.
	hasUncertainWrite atomic.Bool
}

// begin initializes Mode.Epoch, the fencing token of the standby's writes. Pass the highest token that any shard has.
// The next token will be modeEpoch+1, which all shards then accept as new. No write may be in flight.
func (s *standbySink) begin(modeEpoch uint64) { s.mode = &kvpb.Mode{Epoch: modeEpoch} }

// setMode puts all shards into the given mode, and stores the note in them. It also increments the fencing token
// Mode.Epoch, so that the shards refuse delayed writes.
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

// forgetPromotion lets a former standby cluster become a standby again. After a promotion to a writable cluster, each
// shard keeps its old standbyNote. A shard with such a note refuses to return to standby mode (B12). forgetPromotion
// removes the notes, and leaves the shards read-only. No write may be in flight.
func (s *standbySink) forgetPromotion(ctx context.Context) error {
	return s.raiseModeEpoch(ctx, kvpb.ModeKind_MODE_KIND_READ_ONLY, nil)
}

// raiseModeEpoch increments Mode.Epoch, the fencing token of the standby's writes, on all shards. With the token, the
// shards store "kind", which says who may write, and "note", which holds the standby's progress.
//
// If the call fails, the next call sends the same token. Another process may have taken over with a higher token. If
// each retry raised the token, this process would eventually take control back by accident.
func (s *standbySink) raiseModeEpoch(ctx context.Context, kind kvpb.ModeKind, note []byte) error {
	next := &kvpb.Mode{Kind: kind, Epoch: s.mode.Epoch + 1, Note: note}
	modes, err := s.exchange(ctx, next)
	if err := expectMode(next, modes, err); err != nil {
		return err
	}
	s.mode, s.checked = next, time.Now()
	s.hasUncertainWrite.Store(false)
	return nil
}

// exchange sends a mode to all shards, or only reads theirs if it is nil. No write may be in flight.
func (s *standbySink) exchange(ctx context.Context, mode *kvpb.Mode) ([]*kvpb.Mode, error) {
	modes, signs, err := exchangeMode(ctx, s.Client, mode, s.floor)
	if err == nil {
		s.signs = signs
	}
	return modes, err
}

// read summarizes the modes of the shards. No write may be in flight.
func (s *standbySink) read(ctx context.Context) (standbyState, error) {
	modes, err := s.exchange(ctx, nil)
	if err != nil {
		return standbyState{}, err
	}
	return stateOfModes(modes)
}

// setMode puts all shards into the given mode. It fails unless all shards have that mode afterwards.
func setMode(ctx context.Context, kv *client.Client, mode *kvpb.Mode, versionFloor uint64) error {
	modes, err := kv.SetMode(ctx, mode, versionFloor)
	return expectMode(mode, modes, err)
}

// expectMode checks the results of a call of SetMode. It returns the call's error, if any. Otherwise it fails with
// errModeDiffers unless all shards have reported the mode "want".
func expectMode(want *kvpb.Mode, modes []*kvpb.Mode, err error) error {
	if err == nil && (len(modes) != 1 || !proto.Equal(modes[0], want)) {
		return errModeDiffers
	}
	return err
}

// checkIfIdle calls check if no delta has done so for two intervals.
func (s *standbySink) checkIfIdle(ctx context.Context, interval time.Duration) error {
	if time.Since(s.checked) < 2*interval {
		return nil
	}
	return s.check(ctx)
}

// check fails if another process has promoted the standby or taken it over, or if a shard has returned to an earlier
// state. No write may be in flight.
func (s *standbySink) check(ctx context.Context) error {
	s.checked = time.Now()
	modes, err := s.exchange(ctx, nil)
	return expectMode(s.mode, modes, err)
}

// write runs the callback, whose requests to the standby cluster carry the current fencing token. If a request has an
// unknown outcome, it might still arrive late. The next call therefore increments the token first, so that the shards
// would refuse the late request.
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

// A write with an unknown outcome may still be on its way. If there was such a write, fenceUncertainWrites increments
// the fencing token. The shards then refuse the late write, because it has the old token.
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
