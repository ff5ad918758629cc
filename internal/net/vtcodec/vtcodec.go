// Package vtcodec is the gRPC codec of the data path. It encodes and decodes messages with the code that vtprotobuf
// has generated, in pooled buffers. Messages without such code (see proto/buf.gen.yaml) use gRPC's standard codec.
//
// The codec has the name "proto", so the content type and the bytes on the wire are those that every gRPC client
// knows. The codec is given to a server or a connection as an option, and is never registered for the whole process.
package vtcodec

import (
	"fmt"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto" // registers gRPC's standard codec, which is the fallback
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// Buffers is a pool of buffers for encoded messages. The smallest buffer has 1,152 bytes. Any larger buffer is at
// most twice as large as its message. gRPC's default pool would use 1 MiB for a message of 33 KiB, and the server's
// memory limits would not account for that waste.
var Buffers = newBuffers()

func newBuffers() mem.BufferPool {
	var sizes []int
	for size := 1 << 10; size <= 16<<20; size *= 2 {
		// Make each buffer a little larger than a power of two. The size of a stored value is often an exact power of
		// two, and the message needs room for the key too.
		sizes = append(sizes, size+min(size/8, 8<<10))
	}
	return mem.NewTieredBufferPool(sizes...)
}

// ServerOption makes a gRPC server encode and decode messages with this package's codec.
func ServerOption() grpc.ServerOption { return grpc.ForceServerCodecV2(New()) }

// DialOption makes a gRPC client encode and decode messages with this package's codec.
func DialOption() grpc.DialOption {
	return grpc.WithDefaultCallOptions(grpc.ForceCodecV2(New()))
}

// New returns the codec.
func New() encoding.CodecV2 { return codec{other: encoding.GetCodecV2("proto")} }

type codec struct{ other encoding.CodecV2 }

// Message has the methods that protoc-gen-go-vtproto generates with its features "marshal" and "size".
type Message interface {
	SizeVT() int
	MarshalToSizedBufferVT(to []byte) (int, error)
}

// Standard adapts a message without those methods, so that it can be [Charged].
func Standard(m proto.Message) Message { return standard{m} }

type standard struct{ message proto.Message }

func (s standard) SizeVT() int { return proto.Size(s.message) }

func (s standard) MarshalToSizedBufferVT(to []byte) (int, error) {
	written, err := proto.MarshalOptions{}.MarshalAppend(to[:0], s.message)
	return len(written), err
}

// unmarshaler has the method that protoc-gen-go-vtproto generates with its feature "unmarshal". The method copies the
// bytes that it keeps, so the buffer can go back to its pool.
type unmarshaler interface{ UnmarshalVT(from []byte) error }

func (codec) Name() string { return "proto" }

func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	m, ok := v.(Message)
	if !ok {
		return c.other.Marshal(v)
	}
	if charged, ok := v.(*Charged); ok {
		return charged.marshal()
	}
	size := m.SizeVT()
	if marked, ok := v.(*mark); ok {
		return marshalPooled(m, size, marked.pool)
	}
	if mem.IsBelowBufferPoolingThreshold(size) {
		small := make([]byte, size)
		if err := fill(m, small); err != nil {
			return nil, err
		}
		return mem.BufferSlice{mem.SliceBuffer(small)}, nil
	}
	return marshalPooled(m, size, Buffers)
}

// fill encodes m into a buffer that the caller has sized with m.SizeVT. It fails if m no longer has that size. The
// encoder fills the buffer from the end, so a message that has shrunk would start with garbage.
func fill(m Message, to []byte) error {
	n, err := m.MarshalToSizedBufferVT(to)
	if err != nil {
		return fmt.Errorf("marshal %T: %w", m, err)
	}
	if n != len(to) {
		return fmt.Errorf("marshal %T: wrote %d bytes of %d: the message changed while it was sent", m, n, len(to))
	}
	return nil
}

func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	m, ok := v.(unmarshaler)
	if !ok {
		return c.other.Unmarshal(data, v)
	}
	whole := data.MaterializeToBuffer(Buffers)
	defer whole.Free()
	return Read(whole.ReadOnlyData(), m)
}

// Append encodes a protobuf message, and appends the bytes to a buffer. It adds no length prefix, so the transport
// must mark where the message ends.
func Append(to []byte, v any) ([]byte, error) {
	m, ok := v.(Message)
	if !ok {
		return proto.MarshalOptions{}.MarshalAppend(to, v.(proto.Message))
	}
	begin, size := len(to), m.SizeVT()
	to = slices.Grow(to, size)[:begin+size]
	if err := fill(m, to[begin:]); err != nil {
		return nil, err
	}
	return to, nil
}

// Read decodes a message that Append has written. The decoded message does not refer to the buffer.
func Read(from []byte, v any) error {
	m, ok := v.(unmarshaler)
	if !ok {
		return proto.Unmarshal(from, v.(proto.Message))
	}
	if err := m.UnmarshalVT(from); err != nil {
		return fmt.Errorf("unmarshal %T: %w", v, err)
	}
	return nil
}
