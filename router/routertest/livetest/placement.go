package livetest

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/routertest"
)

// FixedPolicy is a placement driver whose access policy never changes.
type FixedPolicy struct {
	routertest.Placement
	Policy *pdpb.AccessPolicy
}

// WatchRoutesAndAccess sends the policy and then the routes.
func (p FixedPolicy) WatchRoutesAndAccess(ctx context.Context, apply func(*pdpb.RouteUpdate), enforce func(*pdpb.AccessPolicy)) error {
	enforce(p.Policy)
	return p.WatchRoutes(ctx, apply)
}

// EditAccess refuses every edit.
func (FixedPolicy) EditAccess(context.Context, func(*pdpb.AccessPolicy) error) (uint64, error) {
	return 0, status.Error(codes.Unimplemented, "the policy is fixed")
}

// EditablePolicy is a placement driver for one router, whose policy that router may edit. The policy begins without users.
type EditablePolicy struct {
	routertest.Placement

	mu      sync.Mutex
	policy  *pdpb.AccessPolicy
	enforce func(*pdpb.AccessPolicy)
}

// WatchRoutesAndAccess sends the policy and then the routes.
func (p *EditablePolicy) WatchRoutesAndAccess(ctx context.Context, apply func(*pdpb.RouteUpdate), enforce func(*pdpb.AccessPolicy)) error {
	p.mu.Lock()
	p.policy, p.enforce = &pdpb.AccessPolicy{Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED}, enforce
	enforce(p.policy)
	p.mu.Unlock()
	return p.WatchRoutes(ctx, apply)
}

// EditAccess changes the policy, and sends it to the router.
func (p *EditablePolicy) EditAccess(_ context.Context, edit func(*pdpb.AccessPolicy) error) (uint64, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	next := proto.CloneOf(p.policy)
	if err := edit(next); err != nil {
		return 0, err
	}
	next.Revision++
	p.policy = next
	p.enforce(next)
	return next.Revision, nil
}

// ListingPlacement is a fake placement driver that keeps a list of the routers that attach to it. It sends that list
// with each route table.
type ListingPlacement struct {
	routertest.Placement
	Policy *pdpb.AccessPolicy

	mu      sync.Mutex
	routers []*pdpb.RouterReport
}

// List adds a router to the list of routers, and publishes the list.
func (p *ListingPlacement) List(r *pdpb.RouterReport) {
	p.mu.Lock()
	p.routers = append(p.routers, r)
	p.mu.Unlock()
	p.Publish()
}

// AttachRouter adds the calling router to the published list of routers.
func (p *ListingPlacement) AttachRouter(ctx context.Context, self *pdpb.RouterReport) error {
	p.List(self)
	return p.Placement.AttachRouter(ctx, self)
}

// WatchRoutesAndAccess sends the policy and then the route tables. It adds the list of routers to each table.
func (p *ListingPlacement) WatchRoutesAndAccess(ctx context.Context, apply func(*pdpb.RouteUpdate), enforce func(*pdpb.AccessPolicy)) error {
	enforce(p.Policy)
	return p.WatchRoutes(ctx, func(u *pdpb.RouteUpdate) {
		p.mu.Lock()
		u.Routers = slices.Clone(p.routers)
		p.mu.Unlock()
		apply(u)
	})
}

// EditAccess refuses every edit.
func (p *ListingPlacement) EditAccess(ctx context.Context, edit func(*pdpb.AccessPolicy) error) (uint64, error) {
	return FixedPolicy{}.EditAccess(ctx, edit)
}

// ChangingPolicy is a placement driver that makes the router enforce each policy that a test sends on the channel
// Next.
type ChangingPolicy struct {
	FixedPolicy
	Next chan *pdpb.AccessPolicy
}

// WatchRoutesAndAccess sends the initial policy, and then each policy from the channel p.Next until that channel is
// closed.
func (p ChangingPolicy) WatchRoutesAndAccess(ctx context.Context, apply func(*pdpb.RouteUpdate), enforce func(*pdpb.AccessPolicy)) error {
	enforce(p.Policy)
	go func() {
		for policy := range p.Next {
			enforce(policy)
		}
	}()
	return p.WatchRoutes(ctx, apply)
}
