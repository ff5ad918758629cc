package hop

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"storj.io/drpc"
)

// stream is the part that clientStream and serverStream share. As with gRPC, one goroutine may send while another
// receives.
type stream struct{ drpc.Stream }

// SendMsg sends a message. It returns io.EOF if the other side has ended the stream. Call RecvMsg to learn why.
func (s stream) SendMsg(m any) error {
	err := s.MsgSend(m, encoding{})
	if err == nil || errors.Is(err, io.EOF) {
		return err
	}
	return status.Error(codes.Unavailable, plain(err))
}

type serverStream struct{ stream }

var _ grpc.ServerStream = serverStream{}

func (s serverStream) RecvMsg(m any) error {
	err := s.MsgRecv(m, encoding{})
	if err == nil || errors.Is(err, io.EOF) {
		return err
	}
	return status.Error(codes.Unavailable, plain(err))
}

// These streams do not support gRPC headers and trailers, because no service uses them.

func (serverStream) SetHeader(metadata.MD) error  { return nil }
func (serverStream) SendHeader(metadata.MD) error { return nil }
func (serverStream) SetTrailer(metadata.MD)       {}

// clientStream is the caller's end of a stream. It owns the stream's connection.
type clientStream struct {
	stream

	ctx    context.Context
	close  func()
	latest frame // the frame that was received last
}

var _ grpc.ClientStream = &clientStream{}

// Context returns the context with which the stream was opened.
func (c *clientStream) Context() context.Context { return c.ctx }

func (c *clientStream) RecvMsg(m any) error {
	err := c.MsgRecv(m, &c.latest)
	for err == nil && c.latest.isHeartbeat {
		err = c.MsgRecv(m, &c.latest)
	}
	if err == nil {
		return nil
	}
	c.close()
	if c.ctx.Err() != nil {
		return status.FromContextError(c.ctx.Err()).Err()
	}
	if end := statusOf(err); end.Code() != codes.OK {
		return end.Err()
	}
	return io.EOF
}

func (*clientStream) Header() (metadata.MD, error) { return nil, nil }
func (*clientStream) Trailer() metadata.MD         { return nil }
