// Package vtcodec is the gRPC codec of the data path. It encodes and decodes messages with the code that vtprotobuf
// has generated, in pooled buffers. Messages without such code (health, reflection) use gRPC's standard codec.
//
// The codec has the name "proto", so the content type and the bytes on the wire are those that every gRPC client
// knows. The codec is given to a server or a connection as an option, and is never registered for the whole process.
package vtcodec

import (
	"fmt"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto" // registers the codec for messages without vtprotobuf code
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// Buffers is a pool of buffers for encoded messages. The smallest buffer has 1,152 bytes. Any larger buffer is at
// most twice as large as its message. gRPC's default pool gives 1 MiB to a message of 33 KiB, and no budget would
// count the excess.
var Buffers = newBuffers()

func newBuffers() mem.BufferPool {
	var sizes []int
	for size := 1 << 10; size <= 16<<20; size *= 2 {
		// The size of a value is often a power of two, so leave some space for its key.
		sizes = append(sizes, size+min(size/8, 8<<10))
	}
	return mem.NewTieredBufferPool(sizes...)
}

// ServerOption makes a gRPC server speak through the codec.
func ServerOption() grpc.ServerOption { return grpc.ForceServerCodecV2(New()) }

// DialOption makes a client connection speak through the codec.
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
	if mem.IsBelowBufferPoolingThreshold(size) {
		small := make([]byte, size)
		if err := fill(m, small); err != nil {
			return nil, err
		}
		return mem.BufferSlice{mem.SliceBuffer(small)}, nil
	}
	pooled := Buffers.Get(size)
	if err := fill(m, (*pooled)[:size]); err != nil {
		Buffers.Put(pooled)
		return nil, err
	}
	return mem.BufferSlice{mem.NewBuffer(pooled, Buffers)}, nil
}

// fill encodes m into a buffer of exactly the size that m has reported. It fails if the size has changed since then,
// because the message would be sent with garbage in front.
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

// Append appends a message to a buffer, for transports with their own framing.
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
