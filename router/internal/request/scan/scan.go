package scan

import (
	"cmp"
	"context"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/shard/partition"
)

// Scanner runs the scans and range deletions of one router. It is safe for concurrent use.
type Scanner struct {
	Ended          EndedScans
	gatheredCounts gatheredCounts

	calls       *calls.Runner
	gathered    *calls.GatherLimiter
	scans       *budget.Shared // counts the running scans
	windowBytes int
}

// New returns a Scanner.
func New(c Config) *Scanner {
	scans := &budget.Shared{Max: int64(c.MaxScans)}
	return &Scanner{calls: c.Calls, gathered: c.Gathered, scans: scans.Join(c.Account), windowBytes: c.WindowBytes}
}

// Send is a loose scan. It passes the records of all shards to the callback, in key order. A slow client delays only its own scan, whose
// buffering is bounded by Config.WindowBytes.
func (s *Scanner) Send(ctx context.Context, r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error {
	if r.WithSizes {
		send = s.addingSizes(ctx, send)
	}
	return s.scan(ctx, r, func(m *merge) error { return sendRecords(m, r, send) })
}

// Each passes the records of all shards to the callback, in key order, until the callback returns false.
func (s *Scanner) Each(ctx context.Context, r *kvpb.ScanRequest, yield func(*kvpb.Record) bool) error {
	return s.scan(ctx, r, func(m *merge) error {
		for {
			record, err := m.pop()
			if record != nil && !yield(record) {
				return nil
			}
			if record == nil || err != nil {
				return err
			}
		}
	})
}

func (s *Scanner) scan(ctx context.Context, r *kvpb.ScanRequest, consume func(*merge) error) error {
	return s.Admit(ctx, r, func() error { return s.mergeShards(ctx, r, consume) })
}

// Admit validates a scan and checks the client's permissions. It then calls the given function while holding one of
// the router's scan slots.
func (s *Scanner) Admit(ctx context.Context, r *kvpb.ScanRequest, run func() error) error {
	if err := s.Check(ctx, r); err != nil {
		return err
	}
	return s.Occupy(ctx, run)
}

// Check validates a scan and checks the client's permissions.
func (s *Scanner) Check(ctx context.Context, r *kvpb.ScanRequest) error {
	if d := cmp.Or(checkRange(r.Prefix, r.Start, r.End), s.calls.CheckServing()); d != nil {
		return kvpb.Error(d)
	}
	start, end := bounds(r.Prefix, r.Start, r.End)
	if d := guard.From(ctx).AuthorizeSpan("scan", access.Read, guard.Span{Start: start, End: end}); d != nil {
		return kvpb.Error(d)
	}
	return nil
}

// MayIdle reports whether a scan whose client reads nothing may keep its slot. It may while the router has many free
// ones, so abandoned scans do not lock out others.
func (s *Scanner) MayIdle(forLong bool) bool {
	if forLong {
		return s.scans.Used() <= s.scans.Max/8
	}
	return s.scans.Used() <= s.scans.Max/2
}

// Occupy calls run while holding one of the router's scan slots.
func (s *Scanner) Occupy(ctx context.Context, run func() error) error {
	owner := guard.From(ctx).Sharer()
	if !s.scans.TryAcquire(owner, 1) {
		return kvpb.Errorf(kvpb.Reason_REASON_BUSY,
			"%d scans are in flight, this router's maximum%s: try again later", s.scans.Used(), s.scans.Explain(owner, "scans"))
	}
	defer s.scans.Release(owner, 1)
	return run()
}

// mergeShards starts a scan of the live shards. The callback gets a *merge, which yields the records in key order.
func (s *Scanner) mergeShards(ctx context.Context, r *kvpb.ScanRequest, consume func(*merge) error) error {
	from := leadersOf(s.calls.Routes, s.fetchPage)
	from.nearest = s.calls.Dispatcher.Nearest
	return s.mergeFrom(ctx, from, r, consume)
}

// mergeFrom starts a scan of the live shards or of a snapshot, as "from" determines. The callback gets a *merge,
// which yields the records in key order.
func (s *Scanner) mergeFrom(ctx context.Context, from source, r *kvpb.ScanRequest, consume func(*merge) error) error {
	keys, d := spanOf(r)
	if d != nil {
		return kvpb.Error(d)
	}
	if _, d := s.calls.Dispatcher.Routes(); d != nil {
		return kvpb.Error(d)
	}
	// Cancel prefetches if the scan ends early.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	held := s.gathered.Begin()
	defer held.End()
	m := newMerge(ctx, from, r, keys, held)
	if err := m.begin(partition.OfKeys(bounds(r.Prefix, r.Start, r.End)), s.windowBytes); err != nil {
		return err
	}
	return consume(m)
}

// fetchPage asks for one page. Each page has a deadline of its own: a scan may
// take as long as its client likes.
func (s *Scanner) fetchPage(ctx context.Context, from parts.Piece, r *kvpb.ScanPageRequest, respond func(*kvpb.Response)) {
	guard.From(ctx).Pace(ctx)
	req := &kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: r}}
	s.calls.Dispatcher.StartPinned(ctx, dispatch.Pinned{
		Pin: from.Pin, First: from.First, Request: req, Deadline: s.calls.StepDeadline(ctx),
		Respond: respond, Moved: func(*parts.Doubt) { respond(nil) },
	})
}

// sendRecords sends records until the end or the first error. Records merged before an error
// are sent too, so the client can resume.
func sendRecords(m *merge, r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error {
	for {
		message, err := gather(m)
		if n := len(message.Records); n > 0 {
			if err != nil || m.more() {
				message.NextPageToken = scanToken(r, message.Records[n-1].Key)
			}
			if err := send(message); err != nil {
				return err
			}
		}
		if err != nil || len(message.Records) == 0 {
			return err
		}
	}
}

// gather builds one response message from the scan's next records. At the end of the scan, the message is empty.
func gather(m *merge) (*kvpb.ScanResponse, error) {
	message := &kvpb.ScanResponse{}
	for size, unsized := 0, 0; size < MessageBytes && unsized < maxMeasured && len(message.Records) < messageRecords; {
		record, err := m.pop()
		if record == nil {
			return message, err
		}
		message.Records = append(message.Records, record)
		if err != nil {
			return message, err
		}
		size += record.SizeVT()
		if m.span.withSizes && record.Size == 0 {
			unsized++
		}
	}
	return message, nil
}
