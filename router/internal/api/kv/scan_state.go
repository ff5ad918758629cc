package kv

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/request/scan"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/cut"
)

// stateScan is a scan that shows one state. A small one is read and validated (B50). Any other reads a snapshot, which
// the router takes, renews and releases (B51).
type stateScan struct {
	service *Service
	call    calls.Call
	divide  scan.Division
	send    Sender
	// resumable says that the client gets the state, and continues in it after an error.
	resumable bool
	// remedy says what the client can do if it gets no state or loses it.
	remedy string
}

const looseRemedy = "scan again, or with the option loose (Loose in Go, --loose in miructl), which outlives failures and may take any time"

// scanAllowance changes a caller's owner into that of its scans, so that its own snapshots cannot make them fail (B33).
const scanAllowance = 2

// run continues in the given state, unless that is empty.
func (s *stateScan) run(state []byte) error {
	scanner := s.service.config.Scanner
	return scanner.Occupy(s.call.Context, func() error {
		if len(state) > 0 {
			return s.resume(state)
		}
		small, err := scanner.ReadSmall(s.call.Context, s.divide)
		switch {
		case err != nil:
			return err
		case small == nil:
			return s.beginUntilSent()
		case len(small.Records) == 0:
			return nil
		}
		return s.send(small, nil)
	})
}

// beginUntilSent takes another snapshot if one is lost before the client has seen anything of it. So a scan that fits
// into one response outlives the restart of a store.
func (s *stateScan) beginUntilSent() error {
	send, sent := s.send, false
	s.send = func(m *kvpb.ScanResponse, mayWait func(time.Duration) bool) error {
		sent = true
		return send(m, mayWait)
	}
	for attempt := 1; ; attempt++ {
		if err := s.begin(); sent || attempt == maxStateAttempts || kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_CUT_LOST {
			return err
		}
	}
}

func (s *stateScan) begin() error {
	ranges, err := s.divide.Ranges(s.call.Context, "scan")
	if err != nil {
		return err
	}
	slices.SortFunc(ranges, func(a, b *kvpb.SnapshotRange) int { return bytes.Compare(a.Start, b.Start) })
	snapshot, shards, d := s.service.describeSnapshot(s.call, ranges)
	if d != nil {
		return kvpb.Error(d)
	}
	snapshot.Owner ^= scanAllowance
	s.call.Caller.ChargeMore(shards, 0)
	c, err := s.take(snapshot)
	if err != nil {
		return s.explain(err, "the scan could not fix one state", kvpb.Reason_REASON_QUOTA_EXCEEDED, kvpb.Reason_REASON_DEADLINE)
	}
	return s.read(c, false)
}

// take waits for other scans if they use the whole allowance.
func (s *stateScan) take(snapshot *cut.Snapshot) (*cut.Cut, error) {
	ctx := s.call.Context
	deadline := s.service.calls.StepDeadline(ctx)
	for {
		c, err := s.service.takeSnapshot(ctx, snapshot, deadline)
		if kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_QUOTA_EXCEEDED || time.Until(deadline) < 2*retryStateEvery {
			return c, err
		}
		s.service.release(s.service.config.Scanner.Ended.Trim(0, time.Now())...)
		select {
		case <-time.After(retryStateEvery):
		case <-ctx.Done():
			return nil, err
		}
	}
}

func (s *stateScan) resume(state []byte) error {
	c, d := s.service.parseSnapshot(s.call.Caller, state)
	if d == nil {
		d = checkKeyspace(s.call.Keys, c)
	}
	if d != nil {
		return s.explainLoss(kvpb.Error(d))
	}
	c.Snapshot.Owner ^= scanAllowance
	s.service.config.Scanner.Ended.Remove(c)
	return s.read(c, true)
}

// read sends the records of a snapshot, and then releases that unless the client may continue in it.
func (s *stateScan) read(c *cut.Cut, clientHasState bool) error {
	ctx, scanner := s.call.Context, s.service.config.Scanner
	send := func(m *kvpb.ScanResponse, mayWait func(time.Duration) bool) error {
		if s.resumable && !clientHasState {
			m.State, clientHasState = c.Token(), true
		}
		return s.send(m, mayWait)
	}
	mayIdle := func(waited time.Duration) bool { return scanner.MayIdle(waited >= LongSendTimeout) }
	err := s.service.whileRenewing(c, mayIdle, send, func(send func(*kvpb.ScanResponse) error) error {
		return s.divide(send, func(r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error {
			return scanner.SendState(ctx, c, r, send)
		})
	})
	switch d := kvpb.DetailOf(err); {
	case !clientHasState, d.GetReason() == kvpb.Reason_REASON_CUT_LOST:
		s.service.release(c)
	case s.service.calls.CheckServing() != nil, d != nil && ctx.Err() == nil: // The client continues, or the state expires.
	default:
		s.service.release(scanner.Ended.Add(c, time.Now())...)
	}
	return s.explainLoss(err)
}

// release does not wait for the stores.
func (s *Service) release(states ...*cut.Cut) {
	for _, c := range states {
		for _, step := range c.Releases(time.Now().Add(s.calls.DefaultTimeout)) {
			s.startStep(step, func(*kvpb.Response) {})
		}
	}
}

func (s *stateScan) explainLoss(err error) error {
	return s.explain(err, "the scan has lost its state", kvpb.Reason_REASON_CUT_LOST)
}

// explain adds the remedy to an error with one of the reasons.
func (s *stateScan) explain(err error, what string, reasons ...kvpb.Reason) error {
	d := kvpb.DetailOf(err)
	if d == nil || s.remedy == "" || !slices.Contains(reasons, d.Reason) {
		return err
	}
	d = proto.CloneOf(d)
	d.Message = what + " (" + d.Message + "): " + s.remedy
	return kvpb.Error(d)
}

var errEnough = errors.New("the caller wants no further record")

// EachOfOneState passes the records of some ranges of full keys to yield, as they were at one moment, until that returns
// false. The ranges ascend, and the caller in ctx must be allowed to read them. "like" has the options, such as the limit.
func (s *Service) EachOfOneState(ctx context.Context, ranges []keyspace.Range, like *kvpb.ScanRequest, yield func(*kvpb.Record) bool) error {
	each := &stateScan{service: s, call: calls.Call{Context: ctx, Caller: guard.From(ctx)}}
	each.divide = func(send func(*kvpb.ScanResponse) error, scan plainkeys.ScanFunc) error {
		return plainkeys.ScanParts(slices.Clone(ranges), cmp.Or(like, &kvpb.ScanRequest{}), send, scan)
	}
	each.send = func(m *kvpb.ScanResponse, _ func(time.Duration) bool) error {
		for _, record := range m.Records {
			if !yield(record) {
				return errEnough
			}
		}
		return nil
	}
	if err := each.run(nil); !errors.Is(err, errEnough) {
		return err
	}
	return nil
}
