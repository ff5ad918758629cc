package untrusted

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/net/vtcodec"
	"github.com/miruvor/miruvor/internal/redislimit"
)

const noRoom = "the gRPC requests that are being received leave no room for this one"

// receive decodes the next message of the gRPC call into its argument. A large batch of requests is split, and looks
// like several messages to the handler.
//
// An error ends the gRPC call, as with RecvMsg. On a stream, a message's memory stays reserved until the handler asks
// for the next message.
func (c *call) receive(request any) (err error) {
	if c.message == nil {
		err = c.nextMessage()
	}
	if err == nil {
		err = c.decode(request)
	}
	if c.message != nil && (err != nil || len(c.rest) == 0) {
		c.message.Free()
		c.message, c.rest = nil, nil
	}
	if err != nil && !errors.Is(err, io.EOF) {
		c.abort(err)
	}
	return err
}

func (c *call) nextMessage() error {
	if c.manyMessages {
		return c.nextOfMany()
	}
	if c.received > 0 {
		return io.EOF
	}
	c.startTimer()
	defer c.stopTimer()
	if err := c.stream.ReadMessageHeader(c.header[:]); err != nil {
		return truncated(err)
	}
	if err := c.readMessage(); err != nil {
		return err
	}
	switch err := c.stream.ReadMessageHeader(c.header[:]); {
	case err == nil:
		return status.Error(codes.Internal, "the call has several requests: send one")
	case !errors.Is(err, io.EOF):
		return truncated(err)
	}
	return nil
}

func (c *call) nextOfMany() error {
	c.overhead = 0
	c.shrinkMessageTo(0)
	defer c.stopTimer()
	if c.trust == Unknown {
		c.idle.Store(true)
		c.startTimer()
	}
	if err := c.stream.ReadMessageHeader(c.header[:]); err != nil {
		return err
	}
	c.startTimer()
	c.idle.Store(false)
	// If the caller is still unidentified, check its credentials again. On success, count the call against the memory
	// limits for authenticated users from now on. This is never undone. If the credentials are revoked later, the
	// handler refuses the requests.
	if c.trust == Unknown && c.gate.config.Trust(c.ctx) != Unknown {
		if err := c.chargeAs(User); err != nil {
			return err
		}
	}
	wasQuiet := c.received <= quietBytes
	if err := c.readMessage(); err != nil {
		return err
	}
	if c.trust == Unknown && wasQuiet && c.received > quietBytes && !c.acquire(&c.own, callstream.StreamWindow, true) {
		return c.busy(noRoom)
	}
	return nil
}

// readMessage reads a message of the size that its header announces. It reserves memory only as the bytes arrive, so
// a message that is announced but never sent does not block other messages.
func (c *call) readMessage() error {
	size := int(binary.BigEndian.Uint32(c.header[1:]))
	if size > c.gate.config.MaxMessageBytes {
		return c.tooLong()
	}
	c.received += len(c.header) + size
	// On a stream, wait for free memory before reading a large message, because refusing the message would end the
	// whole stream. Flow control keeps most of the message on the client meanwhile. Unary calls do not wait: there
	// can be many, and gRPC would buffer a flow-control window of data for each.
	if c.manyMessages && c.trust != Unknown && size > callstream.StreamWindow {
		c.messages.budget.AwaitRoom(c.ctx, size)
	}
	var frames mem.BufferSlice
	defer func() { frames.Free() }()
	for have := 0; have < size; have += partBytes {
		n := min(partBytes, size-have)
		if err := c.grow(budget.Cost(have+n)-budget.Cost(have), size); err != nil {
			return err
		}
		if have > 0 {
			c.stopTimer()
			c.startTimer()
		}
		part, err := c.stream.Read(n)
		if err != nil {
			return truncated(err)
		}
		frames = appendPart(frames, part)
	}
	if compressed := c.header[0] != 0; compressed {
		return c.decompress(frames)
	}
	c.message = frames.MaterializeToBuffer(vtcodec.Buffers)
	c.rest = c.message.ReadOnlyData()
	return nil
}

func (c *call) tooLong() error {
	return status.Errorf(codes.ResourceExhausted, "received message larger than max (%d bytes): send less at once", c.gate.config.MaxMessageBytes)
}

// grow reserves n more bytes of memory for an incoming message whose total length is "size". Unary calls and large
// messages must leave an eighth of the memory budget free, so that streams can still receive small messages.
func (c *call) grow(n, size int) error {
	sparing := !c.manyMessages || size > callstream.StreamWindow
	if c.acquire(&c.messages, n, sparing) {
		return nil
	}
	if c.manyMessages && c.trust != Unknown && c.messages.budget.AwaitRoom(c.ctx, size) && c.acquire(&c.messages, n, sparing) {
		return nil
	}
	return c.busy(noRoom)
}

func appendPart(frames, part mem.BufferSlice) mem.BufferSlice {
	switch {
	case len(part) > maxPartFrames:
		defer part.Free()
		return append(frames, mem.SliceBuffer(part.Materialize()))
	case frames == nil:
		return part
	}
	return append(frames, part...)
}

func truncated(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return status.Error(codes.Internal, "the call ended before its request was complete")
	}
	return err
}

func (c *call) decompress(frames mem.BufferSlice) error {
	compressor := encoding.GetCompressor(c.stream.RecvCompress())
	if compressor == nil {
		return malformed(errors.New("it is compressed, and grpc-encoding does not say how"))
	}
	packed := frames.Reader()
	defer packed.Close()
	var plain bytes.Buffer
	from, err := compressor.Decompress(packed)
	for err == nil {
		// Reserve twice as much memory as is read, because the buffer grows by doubling.
		if err := c.grow(2*partBytes, plain.Len()); err != nil {
			return err
		}
		_, err = io.CopyN(&plain, from, partBytes)
		if plain.Len() > c.gate.config.MaxMessageBytes {
			return c.tooLong()
		}
	}
	if !errors.Is(err, io.EOF) {
		return malformed(err)
	}
	c.message, c.rest = mem.SliceBuffer(plain.Bytes()), plain.Bytes()
	return nil
}

// decode unmarshals the received message. If the message is a large batch, each invocation unmarshals only the next
// part.
//
// A message grows when it is decoded. decode first reserves that extra memory.
func (c *call) decode(request any) error {
	wire, size := c.rest, c.message.Len()
	if inspect := c.gate.config.Inspect; inspect != nil {
		if err := inspect(wire, request); err != nil {
			return err
		}
	}
	if c.trust == Unknown || size > unmeasuredBytes {
		length, overhead := c.gate.shapes.measure(wire, request.(proto.Message))
		if overhead > maxOverhead {
			return c.refusal(redislimit.Request.Detail("the request is malformed or has too many fields: send less at once"))
		}
		// Reserve the extra memory that decoding this part of the message needs. The message's earlier parts have
		// already reserved c.overhead bytes for decoding. Reuse those bytes, and acquire only the difference.
		overhead = max(overhead, c.overhead)
		if err := c.grow(budget.Cost(overhead)-budget.Cost(c.overhead), size+overhead); err != nil {
			return err
		}
		wire, c.overhead = wire[:length], overhead
	}
	c.rest = c.rest[len(wire):]
	if err := vtcodec.Read(wire, request); err != nil {
		return malformed(err)
	}
	return nil
}

func malformed(cause error) error {
	return status.Errorf(codes.InvalidArgument, "the request is malformed: %v", cause)
}
