package etcd

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// leaseCheckKeys is the size of a page in the check of a lease's keys. Most leases have fewer.
const leaseCheckKeys = 64

// needs has the permissions that a request needs. They are etcd's, on the grants of database 0.
type needs struct {
	ranges []guard.Range
	// The caller must be allowed to write all keys of these leases.
	leases []int64
}

// needsOf returns nothing for a caller that may do everything, as most may.
func needsOf(caller *guard.Caller, request any) needs {
	if request == nil || caller.HasAllKeys(access.Read|access.Write) {
		return needs{}
	}
	var n needs
	n.add(request)
	if caller.HasAllKeys(access.Write) {
		n.leases = nil
	}
	slices.Sort(n.leases)
	n.leases = slices.Compact(n.leases)
	return n
}

func (n *needs) add(request any) {
	switch r := request.(type) {
	case *pb.RangeRequest:
		n.addKeys(access.Read, r.Key, r.RangeEnd)
	case *pb.PutRequest:
		n.addWrite(r.Key, nil, r.PrevKv)
		if r.Lease != 0 { // Otherwise the key could keep the lease's owner from renewing it.
			n.leases = append(n.leases, r.Lease)
		}
	case *pb.DeleteRangeRequest:
		n.addWrite(r.Key, r.RangeEnd, r.PrevKv)
	case *pb.TxnRequest:
		n.addTxn(r)
	case *pb.CompactionRequest:
		n.ranges = append(n.ranges, guard.Range{Right: access.Write})
	case *pb.LeaseRevokeRequest:
		n.leases = append(n.leases, r.ID)
	case *pb.LeaseKeepAliveRequest:
		n.leases = append(n.leases, r.ID)
	case *pb.LeaseLeasesRequest, *pb.SnapshotRequest:
		n.ranges = append(n.ranges, guard.Range{Right: access.Read})
	default:
		n.ranges = append(n.ranges, guard.Range{Right: access.Read}, guard.Range{Right: access.Write})
	}
}

// addTxn takes both branches, because only the shard knows which will run.
func (n *needs) addTxn(r *pb.TxnRequest) {
	for _, c := range r.GetCompare() {
		n.addKeys(access.Read, c.Key, c.RangeEnd)
	}
	for _, op := range slices.Concat(r.GetSuccess(), r.GetFailure()) {
		switch op := op.Request.(type) {
		case *pb.RequestOp_RequestRange:
			n.add(op.RequestRange)
		case *pb.RequestOp_RequestPut:
			n.add(op.RequestPut)
		case *pb.RequestOp_RequestDeleteRange:
			n.add(op.RequestDeleteRange)
		case *pb.RequestOp_RequestTxn:
			n.add(op.RequestTxn)
		default:
			n.add(op)
		}
	}
}

func (n *needs) addWrite(key, end []byte, withPrevious bool) {
	n.addKeys(access.Write, key, end)
	if withPrevious {
		n.addKeys(access.Read, key, end)
	}
}

func (n *needs) addKeys(right access.Right, key, end []byte) {
	n.ranges = append(n.ranges, guard.Range{Right: right, Span: spanOf(key, end)})
}

// spanOf reads etcd's notation of a range.
func spanOf(key, end []byte) guard.Span {
	switch string(end) {
	case "":
		end = successor(key)
	case "\x00":
		end = nil
	}
	return guard.Span{Start: key, End: end}
}

func successor(key []byte) []byte { return append(slices.Clip(key), 0) }

// authorizeKeys refuses unless the caller has a right on each of the keys.
func authorizeKeys(ctx context.Context, action string, right access.Right, keys [][]byte) error {
	caller := guard.From(ctx)
	if caller.HasAllKeys(right) {
		return nil
	}
	var n needs
	for _, key := range keys {
		n.addKeys(right, key, nil)
	}
	return n.authorize(caller, action)
}

func (n *needs) authorize(caller *guard.Caller, action string) error {
	if d := caller.AuthorizeRanges(action, n.ranges); d != nil {
		return toEtcd(kvpb.Error(d))
	}
	return nil
}

// authorizeLease refuses unless the caller may write all keys of a lease. After each page it skips the rest of the grant
// that it has reached, so the cost follows the grants and not the keys.
//
// A key that is attached after the check is not seen. Its put could as well have come after the revocation, and failed.
func (s *space) authorizeLease(ctx context.Context, action string, id int64) error {
	caller := guard.From(ctx)
	for start, end := s.keys.Attachments(id); ; {
		if !dispatch.IsForRenewal(ctx) {
			caller.ChargeMore(1, 0)
		}
		page, err := s.scan(ctx, start, end, leaseCheckKeys, maxPageBytes)
		if err != nil {
			return toEtcd(err)
		}
		var keys [][]byte
		for _, record := range page.Records {
			keys = append(keys, s.keys.KeyOfAttachment(record.Key))
		}
		if err := authorizeKeys(ctx, action, access.Write, keys); err != nil || !page.More {
			return err
		}
		last := page.Last
		if len(keys) > 0 {
			last = page.Records[len(keys)-1].Key
		}
		next := caller.EndOfRight(access.Write, successor(s.keys.KeyOfAttachment(last)))
		if next == nil {
			return nil
		}
		start = s.keys.Attachment(id, next)
	}
}

// authorizeWatch refuses unless the stream's caller may read the keys.
func (s *watchStream) authorizeWatch(keys watchedKeys) error {
	if s.caller.HasAllKeys(access.Read) {
		return nil
	}
	span := guard.Span{Start: []byte(keys.key), End: []byte(keys.end)}
	if !keys.isRange {
		span.End = successor(span.Start)
	}
	n := needs{ranges: []guard.Range{{Right: access.Read, Span: span}}}
	return n.authorize(s.caller, "watch")
}

// checkRights fails if any watch has lost its permission. It precedes each response, so none has an event that was
// written after the router had learned of that.
func (s *watchStream) checkRights() error {
	now := s.caller.Rights()
	if now == s.rights {
		return nil
	}
	s.rights = now
	if err := s.server.checkStillServed(s.caller, "watch", s.space.id.id); err != nil {
		return err
	}
	for _, w := range s.watches {
		if err := s.authorizeWatch(w.keys); err != nil {
			return err
		}
	}
	return nil
}

// reopenAfter returns the error that ends an open watch stream. If the cause is a lost permission, clients must log in
// and resume their watches. Those that are still allowed continue, and the others get the cause. etcd's Go client would
// not show the reason of a canceled watch.
func reopenAfter(err error) error {
	if isAccessError(err) {
		return status.Errorf(codes.Unavailable, "miruvor: the permissions of this stream have changed (%s): open it again", status.Convert(err).Message())
	}
	return err
}
