package router

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/dispatch"
	"github.com/miruvor/miruvor/router/guard"
	"github.com/miruvor/miruvor/router/parts"
)

const (
	// A message of a scan leaves at this size or number of records.
	scanMessageBytes   = 64 << 10
	scanMessageRecords = 512
)

// Scan sends the records of all shards in key order.
func (s *server) Scan(r *kvpb.ScanRequest, stream grpc.ServerStreamingServer[kvpb.ScanResponse]) error {
	return s.streamScan(stream, func(send func(*kvpb.ScanResponse) error) error { return s.Records(stream.Context(), r, send) })
}

// streamScan runs a scan whose messages go to a stream. Send blocks forever if the client stops
// reading, so it runs on another goroutine and the scan can time out.
func (s *server) streamScan(stream grpc.ServerStream, scan func(send func(*kvpb.ScanResponse) error) error) error {
	messages, taken := make(chan *kvpb.ScanResponse), make(chan error, 1)
	defer close(messages)
	go func() {
		for m := range messages {
			taken <- s.sendScanned(stream, m)
		}
	}()
	return scan(func(m *kvpb.ScanResponse) error {
		messages <- m
		select {
		case err := <-taken:
			return err
		case <-time.After(s.config.ScanSendTimeout):
			return kvpb.Errorf(kvpb.Reason_REASON_BUSY, "scan canceled because the client read no records for %v: resume after the last record", s.config.ScanSendTimeout)
		}
	})
}

// sendScanned charges a message with a large record: gRPC may keep it after the scan has ended.
func (s *server) sendScanned(stream grpc.ServerStream, m *kvpb.ScanResponse) error {
	size := len(m.Records[len(m.Records)-1].Value) // a large one ends its message
	if size <= scanMessageBytes {
		return stream.SendMsg(m)
	}
	if s.responses.budget.Scarce() {
		s.responses.budget.AwaitRoom(stream.Context(), size)
	}
	charged, err := s.responses.charge(m, size)
	if err != nil {
		return err
	}
	return stream.SendMsg(charged)
}

// Records hands the records of all shards to send, in key order. A slow client
// holds up its own scan and no more than its window of memory.
func (s *server) Records(ctx context.Context, r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error {
	if d := chargeCall(ctx, "scan", 1, r.SizeVT()); d != nil {
		return kvpb.Error(d)
	}
	return s.scan(ctx, r, func(m *merge) error { return sendRecords(m, r, send) })
}

// scan admits a client's scan and runs it.
func (s *server) scan(ctx context.Context, r *kvpb.ScanRequest, consume func(*merge) error) error {
	return s.admitScan(ctx, r, func() error { return s.mergeShards(ctx, r, consume) })
}

// admitScan checks a scan and the client's rights, and calls run with one of the router's slots.
func (s *server) admitScan(ctx context.Context, r *kvpb.ScanRequest, run func() error) error {
	if d := cmp.Or(checkRange(r.Prefix, r.Start, r.End), s.checkServing()); d != nil {
		return kvpb.Error(d)
	}
	start, end := bounds(r.Prefix, r.Start, r.End)
	if d := guard.From(ctx).AuthorizeSpan("scan", access.Read, guard.Span{Start: start, End: end}); d != nil {
		return kvpb.Error(d)
	}
	owner := guard.From(ctx).Owner()
	if !s.scans.TryAcquire(owner, 1) {
		return kvpb.Errorf(kvpb.Reason_REASON_BUSY, "%d scans are in flight, this router's maximum%s: try again later", s.scans.Used(), s.scans.Explain(owner, "scans"))
	}
	defer s.scans.Release(owner, 1)
	return run()
}

// mergeShards starts a merge of all shards and passes it to consume.
func (s *server) mergeShards(ctx context.Context, r *kvpb.ScanRequest, consume func(*merge) error) error {
	return s.mergeFrom(ctx, leadersOf(s.cache, s.fetchPage), r, consume)
}

// mergeFrom starts a merge of a source and passes it to consume.
func (s *server) mergeFrom(ctx context.Context, from source, r *kvpb.ScanRequest, consume func(*merge) error) error {
	keys, d := spanOf(r)
	if d != nil {
		return kvpb.Error(d)
	}
	if _, d := s.dispatcher.Routes(); d != nil {
		return kvpb.Error(d)
	}
	// Cancel prefetches if the scan ends early.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	held := &gathering{limiter: s.gathered}
	defer held.end()
	m := newMerge(ctx, from, r, keys, held)
	if err := m.begin(parts.HashesOf(r.Prefix), s.config.ScanWindowBytes); err != nil {
		return err
	}
	return consume(m)
}

// fetchPage asks for one page. Each page has a deadline of its own: a scan may
// take as long as its client likes.
func (s *server) fetchPage(ctx context.Context, from parts.Pin, r *kvpb.ScanPageRequest, respond func(*kvpb.Response)) {
	guard.From(ctx).Pace(ctx)
	req := &kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: r}}
	s.dispatcher.StartPinned(ctx, dispatch.Pinned{
		Pin: from, Request: req, Deadline: s.stepDeadline(ctx), Respond: respond, Moved: func(*parts.Doubt) { respond(nil) },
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

// gather fills one message. It is empty at the end.
func gather(m *merge) (*kvpb.ScanResponse, error) {
	message := &kvpb.ScanResponse{}
	for size := 0; size < scanMessageBytes && len(message.Records) < scanMessageRecords; {
		record, err := m.pop()
		if record == nil {
			return message, err
		}
		message.Records = append(message.Records, record)
		if err != nil {
			return message, err
		}
		size += record.SizeVT()
	}
	return message, nil
}
