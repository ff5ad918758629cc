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

// errModeDiffers says that another process has changed a shard's mode, the record of who may write to the shard. The
// shard therefore does not have the mode that this process has sent.
var errModeDiffers = errors.New("another process has changed the mode of the cluster")

// standbySink writes the keys of a backup to a standby cluster. Its reads are ordinary client reads. Each write
// carries a fencing token (Mode.Epoch), which this process has stored in all shards beforehand.
//
// A write with an unknown outcome may still be on its way, and could overwrite a later write. The sink therefore
// increments the token before the next write, which makes the shards refuse the delayed write (B13).
type standbySink struct {
	*client.Client

	// mu guards the next three fields. Each write holds a read lock while it is in flight, so that the fencing token
	// (mode.Epoch) cannot change meanwhile. The shards would refuse a write with an outdated token.
	mu sync.RWMutex
	// mode is the record that this process has last stored in all shards. It says who may write to them, and holds
	// the standby's progress.
	mode *kvpb.Mode
	// floor is the highest key version that the primary is known to have assigned. Each SetMode request passes it to
	// the standby's shards. They then assign only higher versions, and so do not reuse the primary's.
	floor uint64
	// checked is when this process last wrote or read the shards' mode. A takeover of the standby by another process
	// would have been noticed then.
	checked time.Time
	// hasUncertainWrite says that a write had an unknown outcome, and may still take effect. It is cleared once the
	// shards have a new fencing token, which makes them refuse that write.
	hasUncertainWrite atomic.Bool
}

// begin sets the starting value of Mode.Epoch, the fencing token of the standby's writes. The sink will next send
// modeEpoch+1, and a shard accepts only a token higher than its own. So pass the highest token that any shard has. No
// write may be in flight.
func (s *standbySink) begin(modeEpoch uint64) { s.mode = &kvpb.Mode{Epoch: modeEpoch} }

// setMode puts all shards into the given mode, such as standby or read-write, and stores the note (the standby's
// progress) in them. It also increments the fencing token Mode.Epoch, so that the shards refuse delayed writes.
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

// forgetPromotion lets a promoted cluster become a standby again. Its shards still have the progress record from
// their time as a standby. While that record exists, they refuse to become a standby (B12). So forgetPromotion
// removes the record, and leaves the shards read-only. No write may be in flight.
func (s *standbySink) forgetPromotion(ctx context.Context) error {
	return s.raiseModeEpoch(ctx, kvpb.ModeKind_MODE_KIND_READ_ONLY, nil)
}

// raiseModeEpoch increments Mode.Epoch, the fencing token of the standby's writes, on all shards. The shards also
// store the two arguments: who may write, and a note with the standby's progress.
//
// After a failure, a retry sends the same token again. If the token grew with each retry, it could overtake the token
// of a process that has taken over. Only Standby.claim may take control from another process.
func (s *standbySink) raiseModeEpoch(ctx context.Context, kind kvpb.ModeKind, note []byte) error {
	next := &kvpb.Mode{Kind: kind, Epoch: s.mode.Epoch + 1, Note: note}
	if err := setMode(ctx, s.Client, next, s.floor); err != nil {
		return err
	}
	s.mode, s.checked = next, time.Now()
	s.hasUncertainWrite.Store(false)
	return nil
}

// setMode puts all shards into the given mode: writable, read-only or standby. It fails unless all shards have that
// mode afterwards.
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

// checkIfIdle fails if another process has promoted the standby or taken it over. A busy process needs no such check,
// because the shards refuse its writes. So the shards are asked only if this process is idle. Idle means that it has
// not written or read their mode for 2*interval. No write may be in flight.
func (s *standbySink) checkIfIdle(ctx context.Context, interval time.Duration) error {
	if time.Since(s.checked) < 2*interval {
		return nil
	}
	s.checked = time.Now()
	modes, err := s.SetMode(ctx, nil, 0)
	return expectMode(s.mode, modes, err)
}

// write lets the callback write to the standby cluster. The requests carry the current fencing token (Mode.Epoch). If
// the outcome of any request is unknown, the next call first increments the token, so that the request cannot take
// effect late.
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

// fenceUncertainWrites keeps earlier writes with an unknown outcome from taking effect late. If there are any, it
// increments the fencing token (Mode.Epoch), so that the shards refuse all writes with the old token.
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
