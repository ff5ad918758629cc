package etcdcompare

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

const (
	// patience only ends a call that hangs.
	patience = time.Minute
	// maxResponseBytes exceeds all data of a conversation.
	maxResponseBytes = 1 << 30
)

// session is a conversation's client of one server. The goroutine that records or replays owns it.
type session struct {
	ctx     context.Context
	close   context.CancelFunc
	pass    func(time.Duration)
	routers [2]*router
	// revision is the highest that a response to a call has had.
	revision int64
}

type router struct {
	conn    *grpc.ClientConn
	watches *watchStream
}

func newSession(ctx context.Context, server Server) *session {
	s := &session{pass: server.Pass}
	s.ctx, s.close = context.WithCancel(ctx)
	for i, conn := range server.Routers {
		s.routers[i] = &router{conn, openWatchStream(s.ctx, conn)}
	}
	return s
}

func (s *session) isEmbedded() bool { return s.pass == nil }

type response interface{ GetHeader() *pb.ResponseHeader }

// call invokes a method such as "KV/Put".
func (s *session) call(r *router, method string, request any, into response) error {
	ctx, cancel := context.WithTimeout(s.ctx, patience)
	defer cancel()
	err := r.conn.Invoke(ctx, "/etcdserverpb."+method, request, into, grpc.MaxCallRecvMsgSize(maxResponseBytes))
	s.revision = max(s.revision, into.GetHeader().GetRevision())
	normalize(into)
	dropLeases(request, into)
	return err
}

// normalize removes what depends on time or on the order of a map.
func normalize(r response) {
	switch r := r.(type) {
	case *pb.LeaseTimeToLiveResponse:
		slices.SortFunc(r.Keys, bytes.Compare)
		if r.TTL > 0 && r.TTL <= r.GrantedTTL {
			r.TTL = r.GrantedTTL
		}
	case *pb.LeaseLeasesResponse:
		slices.SortFunc(r.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
	}
}

// dropLeases removes the leases from the results of ranges without values. etcd answers those from its index, which
// lacks them, unless it must sort by value. Miruvor returns them, as etcd 3.6 does.
func dropLeases(request, answer any) {
	switch r := request.(type) {
	case *pb.RangeRequest:
		if r.GetKeysOnly() && r.SortTarget != pb.RangeRequest_VALUE {
			for _, kv := range answer.(*pb.RangeResponse).GetKvs() {
				kv.Lease = 0
			}
		}
	case *pb.TxnRequest:
		txn, ops := answer.(*pb.TxnResponse), r.GetFailure()
		if txn.GetSucceeded() {
			ops = r.GetSuccess()
		}
		for i := range min(len(ops), len(txn.GetResponses())) {
			dropLeases(ops[i].GetRequestRange(), txn.Responses[i].GetResponseRange())
			dropLeases(ops[i].GetRequestTxn(), txn.Responses[i].GetResponseTxn())
		}
	}
}

// rangeStream merges the chunks of a RangeStream. Only the last may have more than keys and values.
func (s *session) rangeStream(r *router, request *pb.RangeRequest) (*pb.RangeResponse, error) {
	merged := &pb.RangeResponse{}
	ctx, cancel := context.WithTimeout(s.ctx, patience)
	defer cancel()
	stream, err := pb.NewKVClient(r.conn).RangeStream(ctx, request, grpc.MaxCallRecvMsgSize(maxResponseBytes))
	for err == nil {
		var chunk *pb.RangeStreamResponse
		if chunk, err = stream.Recv(); err != nil {
			break
		}
		if merged.Header != nil || merged.Count != 0 || merged.More {
			return nil, errors.New("a chunk follows the one with the header or count")
		}
		kvs := append(merged.Kvs, chunk.GetRangeResponse().GetKvs()...)
		merged = cmp.Or(chunk.GetRangeResponse(), &pb.RangeResponse{})
		merged.Kvs = kvs
	}
	if errors.Is(err, io.EOF) {
		dropLeases(request, merged)
		return merged, nil
	}
	return nil, err
}

func (s *session) keepAlive(r *router, ids []int64) (answers []*pb.LeaseKeepAliveResponse, _ error) {
	ctx, cancel := context.WithTimeout(s.ctx, patience)
	defer cancel()
	stream, err := pb.NewLeaseClient(r.conn).LeaseKeepAlive(ctx)
	if err != nil {
		return nil, err
	}
	for _, id := range ids {
		_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: id}) // Recv returns the stream's error.
		answer, err := stream.Recv()
		if err != nil {
			return nil, err
		}
		answers = append(answers, answer)
	}
	return answers, nil
}

// grantAndRevoke lets the server choose a lease's ID, which the answer therefore leaves out.
func (s *session) grantAndRevoke(r *router) string {
	var granted pb.LeaseGrantResponse
	if err := s.call(r, "Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: longTTL}, &granted); err != nil || granted.ID <= 0 {
		return formatAnswer(&granted, err)
	}
	var revoked pb.LeaseRevokeResponse
	err := s.call(r, "Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: granted.ID}, &revoked)
	granted.ID = 0
	return format(&granted) + formatAnswer(&revoked, err)
}

// passTime returns the revision after the short lease has expired.
func (s *session) passTime(r *router) string {
	if s.isEmbedded() {
		_ = s.call(r, "Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: shortLease}, &pb.LeaseRevokeResponse{}) // It may not exist.
	} else {
		s.pass(pause)
	}
	var count pb.RangeResponse
	return formatAnswer(&count, s.call(r, "KV/Range", &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true}, &count))
}
