package target

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"
)

const oxiaNamespace = "default"

// These are protobuf field numbers in Oxia's protocol, io.oxia.proto.v1.
const (
	// oxiaShardID is the number of the protobuf field that holds a shard's ID. Two messages use this field number: a
	// batch of requests, and the announcement of a shard's leader.
	oxiaShardID      = 1
	oxiaRequests     = 2 // the field number of the list of puts or gets in a batch
	oxiaResponses    = 1
	oxiaKey          = 1 // the field number of the key in a put or get request
	oxiaValue        = 2
	oxiaIncludeValue = 2
	oxiaStatus       = 1 // the field number of a put's or get's status code; status 0 is success
	oxiaFoundValue   = 3
)

type oxiaAssignment struct {
	id       uint64
	leader   string
	lastHash uint32
}

// assignments returns Oxia's shards in the order of their hash ranges. It fails unless all shards have leaders.
func (o *oxia) assignments(ctx context.Context) (all []oxiaAssignment, err error) {
	// These are the protobuf field numbers in the request and the response of GetShardAssignments.
	const namespace, mapValue, shards, leader, hashes, lastHash = 1, 2, 1, 2, 3, 2
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := o.stream(ctx, o.seed, "GetShardAssignments", false)
	if err != nil {
		return nil, err
	}
	response, err := exchange(stream, message{}.withBytes(namespace, []byte(oxiaNamespace)))
	if err != nil {
		return nil, err
	}
	for _, m := range response.bytes(namespace).bytes(mapValue).repeated(shards) {
		a := oxiaAssignment{m.number(oxiaShardID), string(m.bytes(leader)), uint32(m.bytes(hashes).number(lastHash))}
		if a.leader == "" {
			return nil, fmt.Errorf("shard %d has no leader", a.id)
		}
		all = append(all, a)
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("namespace %q has no shards", oxiaNamespace)
	}
	slices.SortFunc(all, func(a, b oxiaAssignment) int { return cmp.Compare(a.lastHash, b.lastHash) })
	return all, nil
}

func (o *oxia) stream(ctx context.Context, addr, method string, manyRequests bool) (grpc.ClientStream, error) {
	conn, err := o.conn(addr)
	if err != nil {
		return nil, err
	}
	return conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: manyRequests}, "/io.oxia.proto.v1.OxiaClient/"+method)
}

func exchange(stream grpc.ClientStream, request message) (message, error) {
	var m emptypb.Empty
	m.ProtoReflect().SetUnknown([]byte(request))
	// Ignore io.EOF from SendMsg. It only says that the stream has ended, and the receive below returns the real
	// error.
	if err := stream.SendMsg(&m); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return receive(stream)
}

func receive(stream grpc.ClientStream) (message, error) {
	var m emptypb.Empty
	err := stream.RecvMsg(&m)
	return message(m.ProtoReflect().GetUnknown()), err
}

// message is an encoded protocol buffer. To send or receive it without Oxia's generated types, the client stores the
// bytes as the unknown fields of an emptypb.Empty, which protobuf passes on unchanged.
type message []byte

func (m message) withBytes(field protowire.Number, b []byte) message {
	return protowire.AppendBytes(protowire.AppendTag(m, field, protowire.BytesType), b)
}

func (m message) withNumber(field protowire.Number, n uint64) message {
	return protowire.AppendVarint(protowire.AppendTag(m, field, protowire.VarintType), n)
}

func (m message) repeated(field protowire.Number) (all []message) {
	m.each(field, func(_ protowire.Type, encoded []byte) {
		b, _ := protowire.ConsumeBytes(encoded)
		all = append(all, b)
	})
	return all
}

func (m message) bytes(field protowire.Number) (b message) {
	m.each(field, func(_ protowire.Type, encoded []byte) { b, _ = protowire.ConsumeBytes(encoded) })
	return b
}

func (m message) number(field protowire.Number) (n uint64) {
	m.each(field, func(kind protowire.Type, encoded []byte) {
		if kind == protowire.Fixed32Type {
			fixed, _ := protowire.ConsumeFixed32(encoded)
			n = uint64(fixed)
			return
		}
		n, _ = protowire.ConsumeVarint(encoded)
	})
	return n
}

// each passes every value of a protobuf field to the callback. It stops at the first malformed part of the message.
func (m message) each(field protowire.Number, visit func(kind protowire.Type, encoded []byte)) {
	for {
		found, kind, size := protowire.ConsumeField(m)
		if size < 0 {
			return
		}
		if found == field {
			visit(kind, m[protowire.SizeTag(field):size])
		}
		m = m[size:]
	}
}
