package router

import (
	"context"
	"net"
	"os"
	"strings"
	"time"

	pd "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// reportingPlacement is a placement driver client that can also send the router's state. The driver uses that state
// to judge the cluster's health.
type reportingPlacement interface {
	ReportRouter(ctx context.Context, self *pdpb.RouterReport, state pd.RouterState) error
}

var _ reportingPlacement = (*pd.Client)(nil)

// report keeps the router registered with the placement driver, and sends it the router's state, until ctx ends.
func (r *Router) report(ctx context.Context, self *pdpb.RouterReport) error {
	p, ok := r.placement.(reportingPlacement)
	if !ok {
		return r.placement.AttachRouter(ctx, self)
	}
	host, _ := os.Hostname() // The error can be ignored, because the router's address still identifies it.
	_, port, _ := net.SplitHostPort(r.Addr())
	instance := strings.ToValidUTF8(net.JoinHostPort(host, port), "?")
	kernel := pd.KernelID()
	return p.ReportRouter(ctx, self, func() (*pdpb.RouterState, <-chan struct{}) {
		changed := r.guard.Changed() // get the channel before reading the policy, so that no change is missed
		r.guard.DrainForSwitch()
		state := &pdpb.RouterState{Instance: instance, Mode: r.kv.ObservedMode(), Traffic: r.traffic(kernel), Timeouts: r.dispatcher.Timeouts()}
		if policy := r.guard.Policy(); policy != nil {
			state.AccessRevision = r.guard.SettledRevision()
			r.reportNamespaces(state, policy)
		}
		if r.redis != nil {
			state.LimitRefusals = r.redis.protocol.LimitRefusals()
		}
		for _, l := range r.pool.BrokenLinks() {
			link := pdpb.NewBrokenLink(uint64(l.Store), time.Since(l.Since), l.Cause)
			link.Relayed = l.Via != 0
			state.BrokenLinks = append(state.BrokenLinks, link)
		}
		return state, changed
	})
}

// traffic builds the report that tells the placement driver where this router runs and which shards it sends requests
// to.
func (r *Router) traffic(kernel string) *pdpb.RouterTraffic {
	traffic := r.recorder.Traffic(time.Now())
	traffic.Labels, traffic.Kernel = r.config.Labels, kernel
	if local := r.config.LocalStore; local != nil {
		_, store := local.Identity()
		traffic.Store = uint64(store)
	}
	return traffic
}
