package etcd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/miruvor/miruvor/internal/process/memory"
	core "github.com/miruvor/miruvor/shard/etcd"
)

// place is what one watch takes of its caller's quotas and of the router (E16).
type place struct {
	releaseQuota func() // nil if the place is empty
	// keyBytes is its part of watchHub.buffers.
	keyBytes int
}

// errOverQuota wraps the only refusal for lack of room that is final for the client.
var errOverQuota = errors.New("miruvor")

// admission finds the places for the new watches of one stream.
type admission struct {
	stream   *watchStream
	admitted int
	// refusedSince is when the quota began to refuse, so that a series of refusals waits only once.
	refusedSince time.Time
}

// admit fails with errOverQuota, or with an error that ends the stream and sends its client to another router.
func (a *admission) admit(ctx context.Context, r *pb.WatchCreateRequest) (place, error) {
	release, err := a.awaitQuota(ctx)
	if err != nil {
		return place{}, err
	}
	hub, owner := a.stream.server.watches, a.stream.space.id.name
	p := place{releaseQuota: release, keyBytes: keyBytesOf(r)}
	// The client must create all watches of the stream again. If all routers are full, it must not do that all the time.
	patience := min(roomPatience+time.Duration(a.admitted)*roomPatiencePerWatch, streamPatience)
	if !await(ctx, patience, func() bool { return hub.tryAcquire(owner, p) }) {
		release()
		return place{}, hub.full(owner)
	}
	a.admitted++
	return p, nil
}

func keyBytesOf(r *pb.WatchCreateRequest) int {
	bytes := max(0, 2*(min(len(r.Key), core.MaxKey)+min(len(r.RangeEnd), core.MaxKey))-freeKeyBytes)
	if len(r.RangeEnd) > 0 {
		bytes += watchedRangeBytes
	}
	return bytes
}

// awaitQuota gives the routers the time to divide the quota again, and to forget the watches of one that has died.
func (a *admission) awaitQuota(ctx context.Context) (release func(), _ error) {
	for caller := a.stream.caller; ; {
		release, d := caller.OpenWatch("watch")
		if d == nil {
			a.refusedSince = time.Time{}
			return release, nil
		}
		if a.refusedSince.IsZero() {
			a.refusedSince = time.Now()
		}
		if time.Since(a.refusedSince) < quotaPatience && pause(ctx, watchRetryPause) {
			continue
		}
		if !caller.HasAllItsWatches() { // The rest is set aside for other routers.
			return nil, openLater(d.Message)
		}
		return nil, fmt.Errorf("%w: %s", errOverQuota, d.Message)
	}
}

func await(ctx context.Context, patience time.Duration, try func() bool) bool {
	for began := time.Now(); !try(); {
		if time.Since(began) >= patience || !pause(ctx, watchRetryPause) {
			return false
		}
	}
	return true
}

func (h *watchHub) tryAcquire(owner string, p place) bool {
	if !h.count.TryAcquire(owner, 1) {
		return false
	}
	if !h.buffers.TryAcquire(owner, p.keyBytes) {
		h.count.Release(owner, 1)
		return false
	}
	return true
}

func (h *watchHub) full(owner string) error {
	return openLater("this router has as many watches as it allows" + h.count.Explain(owner, "watches") +
		": watch prefixes, share streams, add routers, or raise --memory or --max-watches")
}

func (s *watchStream) release(p place) {
	if p.releaseQuota != nil {
		p.releaseQuota()
		s.server.watches.count.Release(s.space.id.name, 1)
		s.server.watches.buffers.Release(s.space.id.name, p.keyBytes)
	}
}

// openStream acquires the memory of a stream.
func (h *watchHub) openStream(ctx context.Context, owner string) (release func(), _ error) {
	const bytes = int(memory.WatchStreamBytes)
	if !await(ctx, roomPatience, func() bool { return h.buffers.TryAcquire(owner, bytes) }) {
		return nil, openLater("this router has as many streams of watches as it allows" + h.buffers.Explain(owner, "bytes") +
			": put several watches on a stream, add routers, or raise --memory")
	}
	return func() { h.buffers.Release(owner, bytes) }, nil
}

// rememberCompacted keeps the ID of a watch that has ended as compacted, because etcd still answers its cancellation.
func (s *watchStream) rememberCompacted(id int64) {
	if s.server.watches.buffers.TryAcquire(s.space.id.name, compactedIDBytes) {
		s.compacted[id] = true
	}
}

func (s *watchStream) forgetCompacted(id int64) {
	delete(s.compacted, id)
	s.server.watches.buffers.Release(s.space.id.name, compactedIDBytes)
}

// shrink frees what the stream has grown for watches that are gone, and so no longer charged.
func (s *watchStream) shrink() {
	if s.mostWatches > 64+2*(len(s.watches)+len(s.compacted)) {
		s.watches, s.compacted = maps.Collect(maps.All(s.watches)), maps.Collect(maps.All(s.compacted))
		s.turn, s.mostWatches = nil, len(s.watches)+len(s.compacted)
	}
}
