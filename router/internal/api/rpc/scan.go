package rpc

import (
	"time"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/kv"
	"github.com/miruvor/miruvor/router/internal/request/scan"
)

// Scan sends the records of all shards in key order.
func (s *service) Scan(r *kvpb.ScanRequest, stream grpc.ServerStreamingServer[kvpb.ScanResponse]) error {
	return s.streamScan(stream, func(send kv.Sender) error { return s.ResumableRecords(stream.Context(), r, send) })
}

func (s *service) ScanCut(r *kvpb.ScanCutRequest, stream grpc.ServerStreamingServer[kvpb.ScanResponse]) error {
	return s.streamScan(stream, func(send kv.Sender) error { return s.RecordsOfCut(stream.Context(), r, send) })
}

func (s *service) ScanSnapshot(r *kvpb.ScanSnapshotRequest, stream grpc.ServerStreamingServer[kvpb.ScanResponse]) error {
	return s.streamScan(stream, func(send kv.Sender) error { return s.RecordsOfSnapshot(stream.Context(), r, send) })
}

func (s *service) DeleteRange(r *kvpb.DeleteRangeRequest, stream grpc.ServerStreamingServer[kvpb.DeleteRangeResponse]) error {
	return s.DeleteKeys(stream.Context(), r, stream.Send)
}

// streamScan runs a scan, and sends its messages to a gRPC stream. A send blocks forever if the client stops reading.
// A separate goroutine therefore does the sending, so that streamScan can give up after ScanSendTimeout.
func (s *service) streamScan(stream grpc.ServerStream, run func(kv.Sender) error) error {
	messages, taken := make(chan *kvpb.ScanResponse), make(chan error, 1)
	defer close(messages)
	go func() {
		for m := range messages {
			taken <- s.sendScanned(stream, m)
		}
	}()
	return run(func(m *kvpb.ScanResponse, mayWait func(time.Duration) bool) error {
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
