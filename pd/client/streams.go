package client

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Heartbeat is a store's side of its stream to the placement driver.
type Heartbeat struct {
	// Identity is the first message of every stream. It must match the request with which the store registered,
	// including the fields Boot and Nonce.
	Identity *pdpb.RegisterRequest
	// Copy returns a description of the store's copy of the etcd records. Each store keeps such a copy, in case the
	// drivers lose their data. The client sends the description at the start of each stream. Copy may be nil.
	Copy func() *pdpb.RecordsCopy
	// Interval between reports. Default 1 s; a store that is silent for 5 s
	// counts as disconnected.
	Interval time.Duration
	// Wake triggers a report ahead of schedule, for example after a shard's leader has changed. The channel may be
	// nil, and needs no more than one buffer slot.
	Wake <-chan struct{}
	// Report builds the next report. If "full" is false, it includes only the changes since the last report. Each
	// stream starts with a full report, so no change is lost when a stream breaks. The callback need not set the
	// report's Full field.
	Report func(full bool) *pdpb.StoreReport
	// Obey receives each response of the placement driver, in order. Report and Obey are called from the same
	// goroutine.
	Obey func(*pdpb.Orders)
}

// Heartbeat sends reports to the leader until the context ends, and reconnects when a stream breaks. It returns the
// context's error, or a refusal. A refusal means that the store's identity does not match its registration, so the
// store must register again or stop.
func (c *Client) Heartbeat(ctx context.Context, h Heartbeat) error {
	if h.Interval == 0 {
		h.Interval = time.Second
	}
	return c.runStream(ctx, "heartbeat", func(ctx context.Context, at endpoint, alive func()) error {
		stream, err := pdpb.NewPDClient(at.conn).Heartbeat(ctx)
		if err != nil {
			return err
		}
		in := inbound{responses: make(chan *pdpb.Orders), ended: make(chan error, 1)}
		go in.receive(stream)
		return h.runStream(stream, in, alive)
	})
}

// inbound carries the leader's responses, then the error that ended the stream.
type inbound struct {
	responses chan *pdpb.Orders
	ended     chan error
}

func (in inbound) receive(stream pdpb.PD_HeartbeatClient) {
	for {
		resp, err := stream.Recv()
		if err != nil {
			in.ended <- err
			return
		}
		in.responses <- resp
	}
}

// end waits for the error that broke the stream. gRPC returns it only from Recv, not from Send.
func (in inbound) end() error {
	for {
		select {
		case <-in.responses: // discard the response, because the stream is broken
		case err := <-in.ended:
			return err
		}
	}
}

// runStream sends the store's reports on one stream, and handles the driver's responses. It returns the error that
// broke the stream, once the receiving goroutine has ended.
//
// The first message carries only the store's identity. The response tells the store the driver's term, so the store
// ignores earlier drivers from then on. Only after that does the store report its replicas.
func (h *Heartbeat) runStream(stream pdpb.PD_HeartbeatClient, in inbound, alive func()) error {
	identity := proto.CloneOf(h.Identity)
	if h.Copy != nil {
		identity.Copy = h.Copy()
	}
	if stream.Send(&pdpb.StoreReport{Identity: identity}) != nil {
		return in.end()
	}
	select {
	case resp := <-in.responses:
		alive()
		h.Obey(resp)
	case err := <-in.ended:
		return err
	}
	first := h.Report(true)
	first.Full = true
	if stream.Send(first) != nil {
		return in.end()
	}
	tick := time.NewTicker(h.Interval)
	defer tick.Stop()
	for {
		select {
		case resp := <-in.responses:
			alive()
			h.Obey(resp)
			continue
		case err := <-in.ended:
			return err
		case <-tick.C:
		case <-h.Wake:
			sleep(stream.Context(), minReportGap)
		}
		report := h.Report(false)
		report.Full = false
		if stream.Send(report) != nil {
			return in.end()
		}
	}
}

// WatchRoutes passes each update of the route table to the callback, until the context ends. The calls are made in
// order, from one goroutine.
//
// Each stream begins with a full table. It cannot resume from a version, because a driver that has returned to a snapshot
// gives the same versions to other routes. Once the client has received routes from a cluster, it accepts only that
// cluster's drivers (see Bind).
func (c *Client) WatchRoutes(ctx context.Context, apply func(*pdpb.RouteUpdate)) error {
	return c.WatchRoutesAndAccess(ctx, apply, nil)
}

// WatchRoutesAndAccess passes route updates to apply(), and each new access policy to enforce(). It calls enforce()
// before apply(), so a router never has routes without a policy. A nil policy, passed about once per second, confirms
// that nothing has changed.
//
// If a stream begins without a policy, enforce() gets an empty one, from which the router finds that the cluster is
// below the floor (L20). Once authentication is on, the client skips any driver whose policy is outdated
// (access_fence.go).
func (c *Client) WatchRoutesAndAccess(ctx context.Context, apply func(*pdpb.RouteUpdate), enforce func(*pdpb.AccessPolicy)) error {
	distrusting := map[string]bool{}
	return c.runStream(ctx, "watch routes", func(ctx context.Context, at endpoint, alive func()) error {
		req := &pdpb.WatchRoutesRequest{WithAccess: enforce != nil, KnowsNamespaces: true, NewestLevel: uint32(level.Newest)}
		stream, err := pdpb.NewPDClient(at.conn).WatchRoutes(ctx, req)
		if err != nil {
			return err
		}
		for first := true; ; first = false {
			update, err := stream.Recv()
			// A router that has users keeps them and tries again, because the mistake may be in the driver's flags. One
			// that has none serves no client anyway, and a refusal lets it say why (L19). It first tries all other drivers.
			if enforce != nil && Untrusted.Holds(err) && !c.policy.hasPolicy() {
				if distrusting[at.addr] {
					return status.Error(codes.FailedPrecondition, plain(err))
				}
				distrusting[at.addr] = true
			}
			if err != nil {
				return err
			}
			if err := c.caller().checkResponse(update); err != nil {
				return err
			}
			if enforce != nil && first && update.Access == nil {
				update.Access = &pdpb.AccessPolicy{}
			}
			if enforce != nil && update.Access != nil {
				if err := c.policy.advance(update); err != nil {
					return err
				}
			}
			if update.Full && len(update.Routes) > 0 {
				c.Bind(ident.ClusterID(update.Cluster))
			}
			alive()
			if enforce != nil {
				enforce(update.Access)
			}
			if update.AccessOnly {
				continue
			}
			apply(update)
		}
	})
}
