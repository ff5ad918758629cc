package etcd

import (
	"cmp"
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	core "github.com/miruvor/miruvor/shard/etcd"
)

// RangeStream is a Range in chunks, of which the last has the header, the count and "more". It holds one page of keys and
// one chunk of values at a time.
func (k kvService) RangeStream(req *pb.RangeRequest, stream grpc.ServerStream) error {
	if err := checkRangeStream(req); err != nil {
		return err
	}
	ctx, sp, done, err := k.admit(stream.Context(), call{name: "range_stream", keys: 1, bytes: proto.Size(req), request: req, lasting: true})
	if err != nil {
		return err
	}
	defer done()
	var last *pb.RangeResponse
	err = sp.readOnce(ctx, appendPoint(nil, req.Key, req.RangeEnd), func(r *reader) (err error) {
		if last, err = r.streamRange(req, stream); err == nil {
			last.Header = k.header(sp, r.head.Revision)
		}
		return err
	})
	switch {
	case overtaken(err):
		return rpctypes.ErrGRPCCompacted
	case err != nil:
		return toEtcd(cmp.Or(context.Cause(ctx), err))
	}
	return stream.SendMsg(&pb.RangeStreamResponse{RangeResponse: last})
}

func checkRangeStream(req *pb.RangeRequest) error {
	switch err := checkRange(req); {
	case err != nil:
		return err
	case req.SortOrder != pb.RangeRequest_NONE && !inKeyOrder(req):
		return status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders")
	case hasFilters(req):
		return status.Error(codes.Unimplemented, "RangeStream does not support revision filters")
	}
	return nil
}

// streamRange sends all chunks but the last, which must wait for [reader.finish].
func (r *reader) streamRange(req *pb.RangeRequest, stream grpc.ServerStream) (*pb.RangeResponse, error) {
	bound, err := r.boundOf(req.Revision)
	if err != nil {
		return nil, err
	}
	if req.CountOnly {
		return r.rangeAt(req, bound)
	}
	limit := limitOf(req)
	c, err := r.open(core.Span{Key: req.Key, End: req.RangeEnd}, bound, limit)
	if err != nil {
		return nil, err
	}
	var chunk []keyState
	start, passed, size := c.start, 0, 0
	for passed < limit && !c.done() {
		page, err := c.next()
		if err != nil {
			return nil, err
		}
		for _, k := range page[:min(len(page), limit-passed)] {
			bytes := keyValueBytes + len(k.key)
			if !req.KeysOnly {
				bytes += k.size
			}
			if len(chunk) > 0 && size+bytes > chunkBytes {
				if err := r.sendChunk(chunk, !req.KeysOnly, stream); err != nil {
					return nil, err
				}
				chunk, size = chunk[:0], 0
			}
			chunk, size = append(chunk, k), size+bytes
		}
		passed += len(page)
	}
	total, err := c.total(start, passed)
	if err != nil {
		return nil, err
	}
	last := &pb.RangeResponse{Count: int64(total), More: total > limit}
	if last.More {
		c.rememberCount(r.entryAfter(chunk), total-limit)
	}
	last.Kvs, err = r.keyValues(chunk, !req.KeysOnly)
	return last, err
}

func (r *reader) sendChunk(keys []keyState, withValues bool, stream grpc.ServerStream) error {
	list, err := r.keyValues(keys, withValues)
	if err == nil {
		err = r.loadValues()
	}
	if err != nil {
		return err
	}
	r.release()
	if err := stream.SendMsg(&pb.RangeStreamResponse{RangeResponse: &pb.RangeResponse{Kvs: list}}); err != nil {
		return err
	}
	guard.From(r.ctx).Pace(r.ctx)
	return nil
}
