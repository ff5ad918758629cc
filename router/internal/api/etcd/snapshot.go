package etcd

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/etcdfile"
)

// The limits of snapshots.
const (
	// maxSnapshots bounds those that a router sends at once.
	maxSnapshots = 8
	// blobBytes is above maxPageBytes, because a rate quota charges each response at least for the pages since the last.
	blobBytes = 1 << 20
	// blobTimeout bounds the sending of one blob, which may include a minute's wait for that quota.
	blobTimeout = 2 * time.Minute
	// snapshotBytes is the memory of a page, a leaf and a blob, apart from large values.
	snapshotBytes = 2 << 20
	// minIndexBytes is what the index of a snapshot may take even while memory is scarce.
	minIndexBytes = 1 << 20
)

const snapshotAction = "snapshot"

// Snapshot sends the file of `etcdctl snapshot save`. It reads a snapshot of the shard and not a revision, because leases
// have no revisions, and trimming could overtake a long read.
func (s statusService) Snapshot(req *pb.SnapshotRequest, stream grpc.ServerStream) (err error) {
	ctx, sp, done, err := s.admit(stream.Context(), call{name: snapshotAction, keys: 1, request: req, lasting: true})
	if err != nil {
		return err
	}
	defer done()
	out := &blobWriter{ctx: ctx, stream: stream}
	defer func() {
		target := fmt.Sprintf("the etcd %s at revision %d: %d bytes", sp.id.name, out.header.GetRevision(), out.sent)
		guard.From(ctx).Audit(snapshotAction, &guard.Effect{Target: target, Err: err})
	}()
	leave, err := s.snapshots.enter(ctx, sp.id)
	if err == nil {
		defer leave()
		err = s.sendSnapshot(ctx, sp, out)
	}
	switch d := kvpb.DetailOf(err); {
	case err == nil:
		return nil
	case d.GetReason() == kvpb.Reason_REASON_QUOTA_EXCEEDED: // of a store's snapshots, and not of the etcd's storage
		return explained(d)
	}
	return toEtcd(cmp.Or(context.Cause(ctx), err))
}

func (s *Server) sendSnapshot(ctx context.Context, sp *space, out *blobWriter) error {
	before, err := sp.head(ctx) // This makes any jump that is due.
	if err != nil {
		return err
	}
	start, end := sp.keys.All()
	return sp.cluster.ReadSnapshot(ctx, start, end, func(do calls.Do) error {
		// With the same era on both sides of the snapshot, no replacement was under way at that moment.
		if after, err := sp.head(ctx); err != nil || after.Era != before.Era {
			return cmp.Or(err, errJumped)
		}
		state, err := etcdfile.Open(sp.keys, pinnedShard{sp.cluster, do}.scanner(ctx, sp))
		if err != nil {
			return err
		}
		// The index takes at most half of what the budget has left before it is scarce.
		indexBytes := max(minIndexBytes, int(sp.replies.Limit()/2-sp.replies.Used())/2)
		state.IndexKeys = min(state.Keys, indexBytes/etcdfile.IndexedKeyBytes)
		memory := reader{ctx: ctx, space: sp}
		defer memory.release()
		if err := memory.hold(snapshotBytes + 2*state.LargestBytes + state.IndexKeys*etcdfile.IndexedKeyBytes); err != nil {
			return err
		}
		out.header, out.size = s.header(sp, state.Head.Revision), state.FileBytes()
		buffered := bufio.NewWriterSize(out, blobBytes)
		if err := state.Save(buffered, state.Head.Revision, nil); err != nil {
			return err
		}
		return buffered.Flush()
	})
}

// pinnedShard is a [Cluster] whose scans read a snapshot.
type pinnedShard struct {
	Cluster

	do calls.Do
}

func (p pinnedShard) Do(ctx context.Context, r *kvpb.Request) (*kvpb.Response, error) {
	return p.do(ctx, r)
}

// scanner reads one page at a time, within the tenant's window and at the pace of its quotas.
func (p pinnedShard) scanner(ctx context.Context, sp *space) etcdfile.Scan {
	return func(start, end []byte, visit func(key, value []byte) error) error {
		for bytes.Compare(start, end) < 0 {
			ask := &kvpb.ScanPageRequest{Start: start, End: end, Limit: maxPageKeys, MaxBytes: maxPageBytes}
			response, err := sp.scans.do(ctx, maxPageKeys, p, &kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: ask}})
			if err != nil {
				return err
			}
			page := response.GetScanPage()
			for _, record := range page.Records {
				if err := visit(record.Key, record.Value); err != nil {
					return err
				}
			}
			if start = end; page.More {
				start = afterPage(page)
			}
		}
		return nil
	}
}

// blobWriter sends a file as etcd does: the checksum comes in a response of its own, and does not count as remaining.
type blobWriter struct {
	ctx        context.Context
	stream     grpc.ServerStream
	header     *pb.ResponseHeader
	size, sent int64
}

func (w *blobWriter) Write(data []byte) (written int, _ error) {
	for written < len(data) {
		n, remaining := min(len(data)-written, blobBytes), max(0, w.size-sha256.Size-w.sent)
		if remaining > 0 {
			n = int(min(int64(n), remaining))
			remaining -= int64(n)
		}
		err := w.send(&pb.SnapshotResponse{Header: w.header, RemainingBytes: uint64(remaining), Blob: data[written:][:n], Version: version})
		if err != nil {
			return written, err
		}
		written, w.sent = written+n, w.sent+int64(n)
	}
	return written, nil
}

// send checks the permission again, and lets no stalled client keep its slot.
func (w *blobWriter) send(response *pb.SnapshotResponse) error {
	caller := guard.From(w.ctx)
	needs := needsOf(caller, &pb.SnapshotRequest{})
	if err := cmp.Or(needs.authorize(caller, snapshotAction), w.ctx.Err()); err != nil {
		return err
	}
	if p, ok := w.ctx.Value(paceKey{}).(*pace); ok {
		defer p.limitSend(blobTimeout)()
	}
	return w.stream.SendMsg(response)
}

// snapshotSlots makes surplus snapshots wait, because backup jobs start at the same hour and do not retry. Only one of each
// etcd runs or waits for a slot, so a tenant can neither take all slots nor fill the queue.
type snapshotSlots struct {
	running chan struct{}
	// turns has a channel for each such etcd, which is closed when its snapshot ends.
	turns sync.Map
}

func newSnapshotSlots() *snapshotSlots {
	return &snapshotSlots{running: make(chan struct{}, maxSnapshots)}
}

func (s *snapshotSlots) enter(ctx context.Context, etcd spaceID) (leave func(), _ error) {
	own := make(chan struct{})
	for {
		earlier, taken := s.turns.LoadOrStore(etcd, own)
		if !taken {
			break
		}
		select {
		case <-earlier.(chan struct{}):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	endTurn := func() {
		s.turns.Delete(etcd)
		close(own)
	}
	select {
	case s.running <- struct{}{}:
		return func() { <-s.running; endTurn() }, nil
	case <-ctx.Done():
		endTurn()
		return nil, ctx.Err()
	}
}
