package etcd

import (
	"context"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	core "github.com/miruvor/miruvor/shard/etcd"
)

const (
	// maxRenewals bounds the renewals that one stream has under way. Each is a write, and concurrent ones share a log entry.
	maxRenewals = 128
	// renewalBytes estimates the memory of a renewal that is under way, most of which is its goroutine.
	renewalBytes = 16 << 10
	// listedBytes is the memory of an item in a list, apart from its key.
	listedBytes = 64
)

// leaseService serves etcd's service Lease. The shard has all state of leases, and expires them.
type leaseService struct{ server *Server }

// LeaseGrant chooses a random ID if the client has chosen none.
func (l leaseService) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	ctx, sp, done, err := l.server.admit(ctx, call{name: "lease_grant", keys: 1, bytes: proto.Size(r)})
	if err != nil {
		return nil, err
	}
	defer done()
	id := r.ID
	if id == 0 {
		id = 1 + rand.Int64N(math.MaxInt64)
	}
	out, err := sp.send(ctx, &core.Command{Kind: core.Grant, Lease: id, TTL: max(r.TTL, 0)})
	if err != nil {
		return nil, toEtcd(err)
	}
	return &pb.LeaseGrantResponse{Header: l.server.header(sp, out.Revision), ID: id, TTL: out.TTL}, nil
}

// LeaseRevoke deletes a lease and its keys.
func (l leaseService) LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	ctx, sp, done, err := l.server.admit(ctx, call{name: "lease_revoke", keys: 1, bytes: proto.Size(r), request: r})
	if err != nil {
		return nil, err
	}
	defer done()
	out, err := sp.send(ctx, &core.Command{Kind: core.Revoke, Lease: r.ID})
	if err != nil {
		return nil, toEtcd(err)
	}
	return &pb.LeaseRevokeResponse{Header: l.server.header(sp, out.Revision)}, nil
}

// LeaseKeepAlive renews leases concurrently, and answers in the order of the requests.
func (l leaseService) LeaseKeepAlive(wire pb.Lease_LeaseKeepAliveServer) error {
	ctx, _, done, err := l.server.admit(wire.Context(), call{name: "lease_keep_alive", lasting: true, ofStream: true, isRenewal: true})
	if err != nil {
		return err
	}
	defer done()
	renewals := make(chan *renewal, maxRenewals)
	go l.receiveRenewals(ctx, wire, renewals)
	for {
		var r *renewal
		select {
		case r = <-renewals:
			<-r.done
		case <-ctx.Done():
		}
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case errors.Is(r.err, io.EOF):
			return nil
		case r.err != nil:
			return r.err
		}
		if err := wire.Send(r.response); err != nil {
			return err
		}
	}
}

// renewal has a response or an error once it is done.
type renewal struct {
	done     chan struct{}
	response *pb.LeaseKeepAliveResponse
	err      error
}

func (l leaseService) receiveRenewals(ctx context.Context, wire pb.Lease_LeaseKeepAliveServer, renewals chan<- *renewal) {
	held := l.server.config.Calls.Held
	for {
		request, err := wire.Recv()
		r := &renewal{done: make(chan struct{}), err: err}
		select {
		case renewals <- r:
		case <-ctx.Done():
			return
		}
		if err != nil {
			close(r.done)
			return
		}
		run := func(charged int) {
			r.response, r.err = l.renew(ctx, request)
			held.Release(charged)
			close(r.done)
		}
		// Half of the budget stays for calls, which would be refused. A renewal instead runs here, as a part of its stream.
		if !held.Scarce() && held.TryAcquire(renewalBytes) {
			go run(renewalBytes)
		} else {
			run(0)
		}
	}
}

// renew waits out an election or an overload, because a failure would end the stream of all the client's leases. A repeated
// renewal is harmless. An unknown lease has a TTL of zero.
func (l leaseService) renew(ctx context.Context, r *pb.LeaseKeepAliveRequest) (*pb.LeaseKeepAliveResponse, error) {
	response := &pb.LeaseKeepAliveResponse{ID: r.ID}
	ctx, tracked := l.server.track(ctx, "LeaseKeepAlive", r)
	c := call{name: "lease_keep_alive", keys: 1, bytes: proto.Size(r), request: r, isRenewal: true}
	err := l.server.persist(ctx, c, func(ctx context.Context, sp *space) error {
		out, err := sp.send(ctx, &core.Command{Kind: core.Renew, Lease: r.ID})
		response.Header, response.TTL = l.server.header(sp, out.Revision), out.TTL
		if errors.Is(err, rpctypes.ErrGRPCLeaseNotFound) {
			return nil
		}
		return err
	})
	tracked.end(response, err)
	return response, err
}

// LeaseTimeToLive reports a TTL of -1 for an unknown lease.
func (l leaseService) LeaseTimeToLive(ctx context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	ctx, sp, done, err := l.server.admit(ctx, call{name: "lease_time_to_live", keys: 1, bytes: proto.Size(r)})
	if err != nil {
		return nil, err
	}
	defer done()
	reply := reader{ctx: ctx, space: sp}
	defer reply.release()
	var state leaseState
	if r.Keys {
		state, err = reply.leaseWithKeys(r.ID)
	} else {
		state, err = sp.readLease(ctx, r.ID)
	}
	if err != nil {
		return nil, toEtcd(err)
	}
	if r.Keys {
		if err := authorizeKeys(ctx, "lease_time_to_live", access.Read, state.keys); err != nil {
			return nil, err
		}
	}
	response := &pb.LeaseTimeToLiveResponse{Header: l.server.header(sp, state.head.Revision), ID: r.ID, TTL: -1}
	if !state.lease.Found {
		return response, nil
	}
	lease, err := core.DecodeLease(state.lease.Value)
	if err != nil {
		return nil, toEtcd(err)
	}
	// etcd rounds down, and some time has always passed there, so a new lease has one second less than it was granted.
	response.TTL, response.GrantedTTL, response.Keys = min(int64(state.timer.TtlMs/1000), lease.TTL-1), lease.TTL, state.keys
	return response, nil
}

// leaseState has the records of a lease, and the progress of the etcd's divided work.
type leaseState struct {
	head                   head
	lease, timer, progress *kvpb.GetResponse
	keys                   [][]byte
}

// readLease leaves out the keys.
func (s *space) readLease(ctx context.Context, id int64) (leaseState, error) {
	h, records, err := s.fetch(ctx, s.keys.Lease(id), s.keys.Timer(id), s.keys.Progress())
	if err != nil {
		return leaseState{}, err
	}
	return leaseState{head: h, lease: records[0], timer: records[1], progress: records[2]}, nil
}

// leaseWithKeys never returns a part of a divided revision (E21). Attachments have no history to rewind, so it waits for
// such work, and lists them again if a step may have changed them meanwhile.
//
// The result's records are from after the list. So a lease that ends meanwhile is unknown, and has no partial list.
func (r *reader) leaseWithKeys(id int64) (leaseState, error) {
	s, wait := r.space, turnWait{since: time.Now()}
	start, end := s.keys.Attachments(id)
	for {
		before, err := s.readLease(r.ctx, id)
		if err != nil {
			return leaseState{}, err
		}
		if !before.head.Divided {
			var keys [][]byte
			if err := r.list(start, end, func(record []byte) { keys = append(keys, s.keys.KeyOfAttachment(record)) }); err != nil {
				return leaseState{}, err
			}
			after, err := s.readLease(r.ctx, id)
			if err != nil || after.hasNoStepSince(&before) {
				after.keys = keys
				return after, err
			}
			r.release()
		}
		if err := s.awaitTurn(r.ctx, &wait); err != nil {
			return leaseState{}, err
		}
	}
}

// hasNoStepSince reports whether the lease's keys were free of pending changes between two reads. Each step writes the
// progress, and also the lease if it changes its keys.
func (l *leaseState) hasNoStepSince(before *leaseState) bool {
	return !l.head.Divided && (l.progress.Version == before.progress.Version || l.lease.Version == before.lease.Version)
}

// LeaseLeases lists the leases in the order of their IDs.
func (l leaseService) LeaseLeases(ctx context.Context, r *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	ctx, sp, done, err := l.server.admit(ctx, call{name: "lease_leases", keys: 1, bytes: proto.Size(r), request: r})
	if err != nil {
		return nil, err
	}
	defer done()
	response := &pb.LeaseLeasesResponse{}
	start, end := sp.keys.Leases()
	reply := reader{ctx: ctx, space: sp}
	defer reply.release()
	err = reply.list(start, end, func(record []byte) {
		if id, ok := sp.keys.LeaseOf(record); ok {
			response.Leases = append(response.Leases, &pb.LeaseStatus{ID: id})
		}
	})
	if err != nil {
		return nil, toEtcd(err)
	}
	h, err := sp.head(ctx)
	if err != nil {
		return nil, toEtcd(err)
	}
	response.Header = l.server.header(sp, h.Revision)
	return response, nil
}

// list visits the keys of the records in a range, and counts them as a part of the reply.
func (r *reader) list(start, end []byte, visit func(record []byte)) error {
	for {
		page, err := r.space.scan(r.ctx, start, end, maxPageKeys, maxPageBytes)
		if err != nil {
			return err
		}
		last := page.Last
		for _, record := range page.Records {
			if err := r.hold(listedBytes + len(record.Key)); err != nil {
				return err
			}
			visit(record.Key)
			last = record.Key
		}
		if !page.More {
			return nil
		}
		start = append(slices.Clip(last), 0)
	}
}
