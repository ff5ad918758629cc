package kvnode

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/pdpb"
)

var (
	errConnecting = errors.New("the first attempt to connect has not ended")
	errNoMessages = errors.New("its messages do not arrive")
)

// linkWatcher finds the store's broken links: streams that it cannot open, and stores whose heartbeats do not arrive.
// Both symptoms appear even when the shards are idle.
type linkWatcher struct {
	// inbound has an entry for each store that shares a Raft group with this store. Only the check method uses the
	// map.
	inbound map[ident.StoreID]inboundLink
	// latest lists the broken links that the last check found. The list is replaced, never modified.
	latest atomic.Pointer[[]*pdpb.BrokenLink]
}

type inboundLink struct {
	frames       uint64
	silentChecks int
}

// watchLinks checks the links to other stores once, and then periodically in the background until ctx ends.
func (n *Node) watchLinks(ctx context.Context) *linkWatcher {
	w := &linkWatcher{}
	w.check(n.transport.Peers(), n.store.PeerStores(), time.Now())
	n.loops.Go(func() {
		for tick := time.Tick(linkCheckInterval); ; {
			select {
			case <-ctx.Done():
				return
			case <-tick:
			}
			before := w.broken()
			w.check(n.transport.Peers(), n.store.PeerStores(), time.Now())
			if !slices.EqualFunc(before, w.broken(), sameLink) {
				signal(n.reportNow)
			}
		}
	})
	return w
}

// check updates the list of broken links. It expects heartbeats only from the stores in "sharing", which have a Raft
// group in common with this store.
func (w *linkWatcher) check(peers []transport.Peer, sharing []ident.StoreID, now time.Time) {
	var broken []*pdpb.BrokenLink
	inbound := make(map[ident.StoreID]inboundLink, len(sharing))
	for _, p := range peers {
		if !p.Connected {
			broken = append(broken, pdpb.NewBrokenLink(uint64(p.Store), now.Sub(p.Since), cmp.Or(p.Trouble, errConnecting)))
		}
		if !slices.Contains(sharing, p.Store) {
			continue
		}
		in := inboundLink{frames: p.FramesReceived}
		if before, known := w.inbound[p.Store]; known && before.frames == in.frames {
			in.silentChecks = before.silentChecks + 1
		}
		inbound[p.Store] = in
		if in.silentChecks >= maxSilentChecks {
			link := pdpb.NewBrokenLink(uint64(p.Store), time.Duration(in.silentChecks)*linkCheckInterval, errNoMessages)
			link.Inbound = true
			broken = append(broken, link)
		}
	}
	w.inbound = inbound
	w.latest.Store(&broken)
}

func (w *linkWatcher) broken() []*pdpb.BrokenLink { return *w.latest.Load() }

func sameLink(a, b *pdpb.BrokenLink) bool { return a.Store == b.Store && a.Inbound == b.Inbound }
