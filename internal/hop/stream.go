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

	"github.com/miruvor/miruvor/internal/vtcodec"
)

// stream is what both ends have in common. As with gRPC, one goroutine may send
// while another receives.
type stream struct{ drpc.Stream }

// SendMsg returns io.EOF when the other side has ended the stream: RecvMsg knows
// why.
func (s stream) SendMsg(m any) error {
	err := s.MsgSend(m, encoding{})
	if c, ok := m.(*vtcodec.Charged); ok {
		c.Budget.Release(c.Bytes) // unlike gRPC, this stream has no send queue
	}
	if err == nil || errors.Is(err, io.EOF) {
		return err
	}
	return status.Error(codes.Unavailable, plain(err))
}

// served is the end of the process that was called.
type served struct{ stream }

var _ grpc.ServerStream = served{}

func (s served) RecvMsg(m any) error {
	err := s.MsgRecv(m, encoding{})
	if err == nil || errors.Is(err, io.EOF) {
		return err
	}
	return status.Error(codes.Unavailable, plain(err))
}

// Headers and trailers are not carried: nothing of ours has any.

func (served) SetHeader(metadata.MD) error  { return nil }
func (served) SendHeader(metadata.MD) error { return nil }
func (served) SetTrailer(metadata.MD)       {}

// called is the end of the process that called. Its connection lives as long.
type called struct {
	stream

	ctx    context.Context
	close  func()
	latest letter // that was received
}

var _ grpc.ClientStream = &called{}

// Context is the one that the stream was opened with.
func (c *called) Context() context.Context { return c.ctx }

func (c *called) RecvMsg(m any) error {
	err := c.MsgRecv(m, &c.latest)
	for err == nil && c.latest.sign {
		err = c.MsgRecv(m, &c.latest)
	}
	if err == nil {
		return nil
	}
	c.close()
	if c.ctx.Err() != nil {
		return status.FromContextError(c.ctx.Err()).Err()
	}
	if end := endOf(err); end.Code() != codes.OK {
		return end.Err()
	}
	return io.EOF
}

func (*called) Header() (metadata.MD, error) { return nil, nil }
func (*called) Trailer() metadata.MD         { return nil }
