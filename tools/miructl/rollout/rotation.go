package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

// BeginRotation runs the first stage of a CA rotation: it makes all machines trust a new CA in addition to the old
// ones. If an earlier command has already advanced the rotation to a later stage, BeginRotation finishes that
// rotation instead.
func (r *Rollout) BeginRotation(ctx context.Context, from authority.Dir) (o Outcome, err error) {
	if _, err := r.begin(ctx); err != nil {
		return o, err
	}
	if o.Result, err = r.Dir.RotateCA(from); err != nil {
		return o, err
	}
	if o.Rotation.Stage != bundle.TrustBoth {
		return r.FinishRotation(ctx)
	}
	err = r.runStage(ctx, &o)
	o.AwaitsClients = o.AwaitsBundles == ""
	return o, err
}

// FinishRotation runs the remaining stages of a CA rotation. Call it once the clients trust the new CA. If no
// rotation is under way, it does nothing. So a repeated call cannot switch to yet another CA, which the clients would
// not trust.
func (r *Rollout) FinishRotation(ctx context.Context) (o Outcome, err error) {
	if o.State, err = r.begin(ctx); err != nil || o.Rotation.Stage == "" {
		return o, err
	}
	if !r.Dir.HasNewCA(o.Rotation) {
		return o, errors.New("the new CA does not exist yet, so no client can have it: run the command without --clients-ready")
	}
	o.Result, err = r.Dir.Bundles()
	for err == nil && o.Rotation.Stage != "" {
		if err := r.runStage(ctx, &o); err != nil || o.AwaitsBundles != "" {
			return o, err
		}
		o.Result, err = r.Dir.CompleteStage(o.Rotation.Stage)
	}
	return o, err
}

// runStage carries out the current stage of a CA rotation, by installing that stage's certificates and trusted CAs on
// all machines. It then checks that each machine's router has loaded them.
func (r *Rollout) runStage(ctx context.Context, o *Outcome) error {
	r.sayf("%s", map[bundle.Stage]string{
		bundle.TrustBoth: "round 1 of 3: the machines trust the new CA too",
		bundle.UseNew:    "round 2 of 3: the machines get certificates of the new CA",
		bundle.DropOld:   "round 3 of 3: the machines stop trusting the former CA",
	}[o.Rotation.Stage])
	ca, err := authority.Dir(r.Dir).Signer()
	if err != nil {
		return err
	}
	if err := r.install(ctx, o.Result); err != nil {
		return err
	}
	if err := r.missed(o.State); err != nil {
		return err
	}
	c, err := r.cluster(o.State)
	if err != nil {
		return err
	}
	return r.awaitEffect(ctx, o, looking(ctx, c, func(v View) error {
		for _, m := range o.Plan.Machines {
			h, err := r.Probe(ctx, m.RouterAddr())
			if err != nil {
				return fmt.Errorf("the router of %s does not answer: %w", m.Host, err)
			}
			if err := o.Rotation.Check(h, ca); err != nil {
				return fmt.Errorf("%s %w", m.Host, err)
			}
		}
		return cmp.Or(v.checkDrivers(o.Plan), checkAllPlanned(v, o.Plan))
	}))
}

// checkAllPlanned fails if the cluster has a store or placement driver that is missing from the plan. A CA rotation
// would give that process no new certificate, and so cut it off. Routers outside the plan are allowed, but the
// administrator must update their certificates by hand.
func checkAllPlanned(v View, p bundle.Plan) error {
	addrs := slices.Clone(v.Status.Pds)
	for _, s := range v.Stores {
		addrs = append(addrs, s.Store.Addr)
	}
	for _, addr := range addrs {
		if !slices.ContainsFunc(p.Machines, func(m bundle.Machine) bool { return addr == m.StoreAddr() || addr == m.DriverAddr() }) {
			return fmt.Errorf("the plan lacks the store or placement driver at %s: "+
				"remove it, or write a plan of all machines with miructl cluster adopt --dir NEW", addr)
		}
	}
	return nil
}
