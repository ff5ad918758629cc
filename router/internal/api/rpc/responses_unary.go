package rpc

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/net/vtcodec"
	"github.com/miruvor/miruvor/proto/diagpb"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
)

// intercept is a gRPC interceptor for unary calls. It charges their responses to the memory budget for responses that
// clients have not read yet.
func (l *responseLimiter) intercept(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	response, err := handle(ctx, req)
	if err != nil {
		return response, err
	}
	switch m := response.(type) {
	case *kvpb.GetResponse:
		return l.charge(m, len(m.Value))
	case *kvpb.BatchGetResponse:
		return l.charge(m, m.SizeVT())
	case *kvpb.DumpResponse:
		return l.charge(m, m.SizeVT())
	case *kvpb.CutChangesResponse:
		return l.charge(m, m.SizeVT())
	case *loadpb.GetLoadResponse, *loadpb.ListClientsResponse, *diagpb.GetPageResponse:
		return l.chargeStandard(m.(proto.Message))
	case interface {
		vtcodec.Message
		GetPrevious() *kvpb.Record
	}:
		return l.chargeWrite(m, m.GetPrevious())
	case *kvpb.TxnResponse:
		r := &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: m}}
		return vtcodec.Charge(m, l.budget, calls.ResponseCost(l.admit(r))), nil
	case *kvpb.BatchWriteResponse:
		r := &kvpb.Response{Answer: &kvpb.Response_BatchWrite{BatchWrite: m}}
		return vtcodec.Charge(m, l.budget, calls.ResponseCost(l.admit(r))), nil
	}
	return response, nil
}

func (l *responseLimiter) charge(m vtcodec.Message, size int) (any, error) {
	n := calls.ValueCost(size)
	if !calls.AcquireValues(l.budget, n) {
		return nil, kvpb.Error(l.busy())
	}
	return vtcodec.Charge(m, l.budget, n), nil
}

func (l *responseLimiter) chargeStandard(m proto.Message) (any, error) {
	return l.charge(vtcodec.Standard(m), proto.Size(m))
}

func (l *responseLimiter) chargeWrite(m vtcodec.Message, previous *kvpb.Record) (any, error) {
	n := calls.ValueCost(len(previous.GetValue()))
	if !calls.AcquireValues(l.budget, n) {
		previous.OmitValue()
		n = 0
	}
	return vtcodec.Charge(m, l.budget, n), nil
}
