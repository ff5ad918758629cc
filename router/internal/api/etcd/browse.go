package etcd

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/kvpb"
	core "github.com/miruvor/miruvor/shard/etcd"
)

// Browsed is a key as the console shows it.
type Browsed struct {
	Key, Value                           []byte
	CreateRevision, ModRevision, Version int64
	// Lease is zero if the key has none. Otherwise TTLMs is the time that the lease has left.
	Lease int64
	TTLMs uint64
}

// BrowseRange returns the first keys from start up to end, without their values. An empty bound is open. The context's
// caller must speak protocol.Etcd, and needs what a Range needs. Unlike a Range, the call does not count the remaining
// keys, so its cost follows the limit.
func (s *Server) BrowseRange(ctx context.Context, start, end []byte, limit int) ([]Browsed, *kvpb.ErrorDetail) {
	req := &pb.RangeRequest{Key: start, RangeEnd: end, Limit: int64(limit), KeysOnly: true}
	if len(start) == 0 {
		req.Key = []byte{0}
	}
	if len(end) == 0 {
		req.RangeEnd = []byte{0}
	}
	keys, err := s.browse(ctx, req)
	return keys, detailOfBrowsing(err)
}

// BrowseKey is like [Server.BrowseRange], and returns one key with its value, or none.
func (s *Server) BrowseKey(ctx context.Context, key []byte) ([]Browsed, *kvpb.ErrorDetail) {
	keys, err := s.browse(ctx, &pb.RangeRequest{Key: key, Limit: 1})
	return keys, detailOfBrowsing(err)
}

func (s *Server) browse(ctx context.Context, req *pb.RangeRequest) ([]Browsed, error) {
	if err := checkRange(req); err != nil {
		return nil, err
	}
	ctx, sp, done, err := s.admit(ctx, call{name: "range", keys: 1, bytes: proto.Size(req), request: req})
	if err != nil {
		return nil, err
	}
	defer done()
	var found []*mvccpb.KeyValue
	err = sp.read(ctx, appendPoint(nil, req.Key, req.RangeEnd), func(r *reader) error {
		first, err := r.firstKeys(core.Span{Key: req.Key, End: req.RangeEnd}, int(req.Limit))
		if err == nil {
			found, err = r.keyValues(first, !req.KeysOnly)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	keys := make([]Browsed, len(found))
	for i, kv := range found {
		keys[i] = Browsed{
			Key: kv.Key, Value: kv.Value, CreateRevision: kv.CreateRevision, ModRevision: kv.ModRevision, Version: kv.Version, Lease: kv.Lease,
		}
	}
	return keys, sp.addTTLs(ctx, keys)
}

func (r *reader) firstKeys(s core.Span, limit int) (keys []keyState, _ error) {
	c, err := r.open(s, core.After(r.head.Revision), limit)
	if err != nil {
		return nil, err
	}
	for len(keys) < limit && !c.done() {
		page, err := c.next()
		if err != nil {
			return nil, err
		}
		keys = append(keys, page[:min(len(page), limit-len(keys))]...)
	}
	return keys, nil
}

// addTTLs reads the timers of the keys' leases in one request.
func (s *space) addTTLs(ctx context.Context, keys []Browsed) error {
	var leases []int64
	var timers [][]byte
	for _, k := range keys {
		if k.Lease != 0 && !slices.Contains(leases, k.Lease) {
			leases, timers = append(leases, k.Lease), append(timers, s.keys.Timer(k.Lease))
		}
	}
	if len(leases) == 0 {
		return nil
	}
	_, records, err := s.fetch(ctx, timers...)
	if err != nil {
		return err
	}
	for i := range keys {
		if at := slices.Index(leases, keys[i].Lease); at >= 0 {
			keys[i].TTLMs = records[at].TtlMs
		}
	}
	return nil
}

// detailOfBrowsing converts an error to the form of the HTTP API, in which the console answers.
func detailOfBrowsing(err error) *kvpb.ErrorDetail {
	if err == nil {
		return nil
	}
	if d := kvpb.DetailOf(err); d != nil {
		return d
	}
	st := statusOf(toEtcd(err))
	switch st.Code() {
	case codes.PermissionDenied, codes.Unauthenticated:
		return kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED, "this user may not read these keys of the etcd: it needs read permission on all of them")
	case codes.InvalidArgument, codes.FailedPrecondition:
		return kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "%s", st.Message())
	case codes.ResourceExhausted:
		return kvpb.Detail(kvpb.Reason_REASON_BUSY, "%s", st.Message())
	default:
		return kvpb.Detail(kvpb.Reason_REASON_NOT_READY, "%s", st.Message())
	}
}
