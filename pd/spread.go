package pd

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// abortLateSwitch lets a namespace serve again whose job has not committed its switch in time (G7). Only the wait
// depends on this driver's clock: the abort and the commit are changes of the same policy, so only one of them succeeds.
func (c *coordinator) abortLateSwitch(ctx context.Context) error {
	if !slices.ContainsFunc(c.policy.Load().Record().Namespaces, access.IsSwitching) {
		return nil
	}
	release, err := c.holdRegistry(ctx)
	if err != nil {
		return err
	}
	defer release()
	next := proto.CloneOf(c.policy.Load().Record())
	i := slices.IndexFunc(next.Namespaces, access.IsSwitching)
	if i < 0 || time.Since(c.switchBegan) < access.MaxSwitch(next.Namespaces[i].Spreading) {
		return nil
	}
	c.log.Warn("a namespace serves again from its one shard, because its switch took too long", "namespace", next.Namespaces[i].Name)
	next.Namespaces[i].Spreading.Stage = access.Copying
	next.Revision++
	next.Nonces = addNonce(next.Nonces, rand.Uint64())
	return c.writeAccess(next)
}

// noteSwitch starts the time of a switch. A driver that takes over does so only if no other change has followed.
func (t *term) noteSwitch(record *pdpb.AccessPolicy) {
	for _, n := range record.GetNamespaces() {
		if access.IsSwitching(n) && n.Spreading.Revision == record.Revision {
			t.switchBegan = time.Now()
		}
	}
}

func (c accessChange) beginsSpreading() bool {
	return slices.ContainsFunc(c.to.Namespaces, func(n *pdpb.Namespace) bool {
		return n.Spreading != nil && access.Find(c.from.Namespaces, n.Name).GetSpreading() == nil
	})
}

// isCopied reports whether a standby takes the change from its primary.
func (c accessChange) isCopied(mode string) bool { return !c.local && mode == pdpb.ModeStandby }

// basis returns the policy against which the change is validated. The primary of a standby has already decided the
// layouts (G11).
func (c accessChange) basis(mode string) *pdpb.AccessPolicy {
	if !c.isCopied(mode) {
		return c.from
	}
	basis := proto.CloneOf(c.from)
	for _, old := range basis.Namespaces {
		if n := access.Find(c.to.Namespaces, old.Name); n != nil {
			old.Spread, old.Spreading = n.Spread, n.Spreading
		}
	}
	return basis
}
