package rpc

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/request/scan"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Scan sends the records of all shards in key order.
func (s *service) Scan(r *kvpb.ScanRequest, stream grpc.ServerStreamingServer[kvpb.ScanResponse]) error {
	return s.streamScan(stream, nil, func(send func(*kvpb.ScanResponse) error) error { return s.Records(stream.Context(), r, send) })
}

// streamScan runs a scan, and sends its messages to a gRPC stream. A send blocks forever if the client stops reading.
// A separate goroutine therefore does the sending, so that streamScan can give up after ScanSendTimeout. At each
// such timeout, mayWait can grant another. It is nil for a scan of the live keys, which loses nothing by resuming.
func (s *service) streamScan(stream grpc.ServerStream, mayWait func(waited time.Duration) bool, run func(send func(*kvpb.ScanResponse) error) error) error {
	messages, taken := make(chan *kvpb.ScanResponse), make(chan error, 1)
	defer close(messages)
	go func() {
		for m := range messages {
			taken <- s.sendScanned(stream, m)
		}
	}()
	return run(func(m *kvpb.ScanResponse) error {
		messages <- m
		for waited := s.config.ScanSendTimeout; ; waited += s.config.ScanSendTimeout {
			select {
			case err := <-taken:
				return err
			case <-time.After(s.config.ScanSendTimeout):
			}
			if mayWait == nil || !mayWait(waited) {
				return kvpb.Errorf(kvpb.Reason_REASON_BUSY, "scan canceled because the client read no records for %v: resume after the last record", waited)
			}
		}
	})
}

// sendScanned sends one message of a scan. If the message has a large record, sendScanned charges it to the memory
// budget for unread responses. gRPC may still buffer the record after the scan has ended and released its own memory.
func (s *service) sendScanned(stream grpc.ServerStream, m *kvpb.ScanResponse) error {
	size := 0
	if n := len(m.Records); n > 0 {
		size = len(m.Records[n-1].Value) // only the last record of a message can be large
	}
	if size <= scan.MessageBytes {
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

// Records runs a scan, and passes the records to the callback in batches. The scan counts against the caller's quota.
func (s *service) Records(ctx context.Context, r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error {
	ctx = guard.SelectOwn(ctx, r)
	keys, d := guard.From(ctx).Keyspace(ctx, "scan")
	if d = cmp.Or(d, calls.ChargeMany(ctx, "scan", 1, r.SizeVT())); d != nil {
		return kvpb.Error(d)
	}
	return keys.Scan(r, send, func(r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error {
		return s.config.Scanner.Send(ctx, r, send)
	})
}

// DeleteRange deletes a range of keys, and streams its progress to the client.
func (s *service) DeleteRange(r *kvpb.DeleteRangeRequest, stream grpc.ServerStreamingServer[kvpb.DeleteRangeResponse]) error {
	ctx := guard.SelectOwn(stream.Context(), r)
	keys, d := guard.From(ctx).Keyspace(ctx, "delete_range")
	if d = cmp.Or(d, calls.ChargeMany(ctx, "delete_range", 1, r.SizeVT())); d != nil {
		return kvpb.Error(d)
	}
	if r.GateEpoch != 0 {
		return s.deleteGated(r, stream)
	}
	return keys.DeleteRange(r, stream.Send, func(r *kvpb.DeleteRangeRequest, report func(*kvpb.DeleteRangeResponse) error) error {
		return s.config.Scanner.DeleteRange(ctx, r, report)
	})
}
