package kv

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/request/scan"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Sender sends a message of a scan. Whenever the client has not read it within the listener's timeout, mayWait can grant
// another. That is nil unless the scan reads pins, which could expire before the client resumes.
type Sender func(m *kvpb.ScanResponse, mayWait func(waited time.Duration) bool) error

// The scanner checks the rights for scans and range deletions, because Redis's commands use it too.
var (
	scanLive    = calls.Row[*kvpb.ScanRequest]{Action: "scan", Cost: calls.CostOfMessage[*kvpb.ScanRequest]}
	deleteRange = calls.Row[*kvpb.DeleteRangeRequest]{
		Action: "delete_range", Cost: calls.CostOfMessage[*kvpb.DeleteRangeRequest], Audit: effectOfDeleteRange,
	}
	deleteGated = calls.Row[*kvpb.DeleteRangeRequest]{
		Action: deleteRange.Action, Scope: calls.WholeCluster, Administers: true, Cost: deleteRange.Cost, Audit: deleteRange.Audit,
	}
)

// Records runs a scan for a client that cannot continue in its state. It passes the records to the callback in batches.
func (s *Service) Records(ctx context.Context, r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error {
	return s.records(ctx, r, false, func(m *kvpb.ScanResponse, _ func(time.Duration) bool) error { return send(m) })
}

// ResumableRecords is like Records, but keeps the scan's state for a while after an error.
func (s *Service) ResumableRecords(ctx context.Context, r *kvpb.ScanRequest, send Sender) error {
	return s.records(ctx, r, true, send)
}

func (s *Service) records(ctx context.Context, r *kvpb.ScanRequest, resumable bool, send Sender) error {
	call, d := scanLive.Admit(ctx, s.calls, r)
	if d != nil {
		return kvpb.Error(d)
	}
	if !r.Loose && r.Stale == nil {
		one := &stateScan{service: s, call: call, divide: scan.Divide(call.Keys, r), send: send, resumable: resumable, remedy: looseRemedy}
		return one.run(r.State)
	}
	sendNow := func(m *kvpb.ScanResponse) error { return send(m, nil) }
	return call.Keys.Scan(r, sendNow, func(r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error {
		return s.config.Scanner.Send(call.Context, r, send)
	})
}

// DeleteKeys deletes a range of keys, and reports its progress.
func (s *Service) DeleteKeys(ctx context.Context, r *kvpb.DeleteRangeRequest, report func(*kvpb.DeleteRangeResponse) error) (err error) {
	row := &deleteRange
	if r.GateEpoch != 0 {
		row = &deleteGated
	}
	call, d := row.Admit(ctx, s.calls, r)
	if d != nil {
		return kvpb.Error(d)
	}
	defer func() { call.Done(err) }()
	if r.GateEpoch != 0 {
		return s.config.Scanner.DeleteRange(guard.ForWriter(call.Context, r.GateEpoch), r, report)
	}
	return call.Keys.DeleteRange(r, report, func(r *kvpb.DeleteRangeRequest, report func(*kvpb.DeleteRangeResponse) error) error {
		return s.config.Scanner.DeleteRange(call.Context, r, report)
	})
}

// effectOfDeleteRange names full keys, because the call has added the prefix of the client's database to the request.
func effectOfDeleteRange(r *kvpb.DeleteRangeRequest) *guard.Effect {
	keys := guard.Span{Start: r.Start, End: r.End}
	if len(r.Prefix) > 0 {
		keys = guard.Span{Start: r.Prefix, End: kvpb.PrefixEnd(r.Prefix)}
	}
	return &guard.Effect{Target: keys.String()}
}
