package pd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/rebuild"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

var (
	errRebuilt = errors.New("the records are being rebuilt from the stores")
	// errNotOwner refuses a request to rebuild etcd's records. The caller must prove that it owns the cluster,
	// normally with a node certificate. A password cannot be checked, because the user accounts are among the lost or
	// outdated records.
	errNotOwner = status.Error(codes.PermissionDenied, "only the cluster's owner may recover the placement drivers: "+
		"call a placement driver with a node certificate (--tls-cert, --tls-key), or over loopback if the cluster has none")
)

// RecoverDrivers implements pdpb.PlacementServer. It rebuilds lost or outdated etcd records from the copies that the
// stores keep. Unless req.Commit is set, it only describes the plan.
func (a *admin) RecoverDrivers(ctx context.Context, req *pdpb.RecoverDriversRequest) (*pdpb.RecoverDriversResponse, error) {
	t, err := a.service.leading()
	if err != nil {
		return nil, err
	}
	// Block the registration of stores until this call ends. Otherwise a store could register after the check below
	// has found etcd empty, and the rebuild would overwrite its record.
	release, err := t.holdRegistry(ctx)
	if err != nil {
		return nil, a.service.statusOf(t, err)
	}
	defer release()
	if !t.needsRecords() {
		return nothingToRecover(t), nil
	}
	s, by := a.service.server, principalOf(ctx)
	isOwner := by.owner || (by.Trusted && by.User == "")
	if s.config.TLS.RequireRole && !isOwner {
		return nil, s.refuse(by, errNotOwner)
	}
	r, err := planRebuild(&t.offers, req.DeadStores)
	if err != nil {
		return &pdpb.RecoverDriversResponse{Obstacles: []string{err.Error()}}, nil //nolint:nilerr // an obstacle is part of the answer
	}
	resp := &pdpb.RecoverDriversResponse{Statement: r.statement(), Obstacles: r.plan.Obstacles, Open: !r.Access.Enabled}
	if r.Access.Enabled {
		if err := s.checkProtectable(); err != nil {
			return nil, a.service.statusOf(t, meta.Refuse("the cluster has users, and %v", err))
		}
		if !isOwner {
			return nil, s.refuse(by, errNotOwner)
		}
	} else if req.Commit && !req.AllowOpen {
		resp.Obstacles = append(resp.Obstacles, "the cluster would have no authentication: add --allow-open if it had none")
	}
	if !req.Commit || len(resp.Obstacles) > 0 {
		return resp, nil
	}
	if err := r.commit(t); err != nil {
		return nil, a.service.statusOf(t, err)
	}
	resp.Committed = true
	return resp, nil
}

func nothingToRecover(t *term) *pdpb.RecoverDriversResponse {
	if t.metaTerm.Rebuilt() {
		return &pdpb.RecoverDriversResponse{Committed: true, Statement: []string{fmt.Sprintf("cluster %v has already been recovered", t.cluster.ID)}}
	}
	return &pdpb.RecoverDriversResponse{Obstacles: []string{fmt.Sprintf("these placement drivers have the records of cluster %v, which has stores: "+
		"if that is a new cluster by mistake, stop its stores, and start the drivers with empty directories", t.cluster.ID)}}
}

// plannedRebuild is a plan to restore the driver's lost etcd records. It holds the newest copy of these records that
// any store has, and the changes to be made to that copy.
type plannedRebuild struct {
	meta.Contents
	image  meta.Image
	offers []*rebuild.Offer
	plan   *rebuild.Plan
}

func planRebuild(from *storeOffers, dead []uint64) (*plannedRebuild, error) {
	offers, records := from.get(time.Now())
	for _, o := range offers {
		if a, b := offers[0].Identity, o.Identity; a.Cluster != b.Cluster {
			return nil, fmt.Errorf("the store at %s belongs to cluster %v, and that at %s to cluster %v: correct --pd or --restore-as of the wrong one",
				a.Addr, ident.ClusterID(a.Cluster), b.Addr, ident.ClusterID(b.Cluster))
		}
	}
	if records == nil {
		return nil, errors.New("no store has sent a copy of the records: start the stores with this placement driver in --pd, " +
			"stop all former drivers, and try again in a few seconds; clusters of release 0.4 or older keep no copies")
	}
	contents, err := meta.Image(records).Decode()
	if err != nil {
		return nil, fmt.Errorf("the newest copy cannot be used: %w", err)
	}
	plan := rebuild.Make(rebuild.Input{Offers: offers, Stores: contents.Stores, Shards: contents.Shards, Dead: dead})
	r := &plannedRebuild{contents, maps.Clone(records), offers, plan}
	return r, r.separateFromOriginal()
}

// separateFromOriginal handles a cluster that is, or may be, a clone: its stores run on copies of another cluster's
// data directories. It changes the restored etcd records so that the clone is not mistaken for the original cluster.
func (r *plannedRebuild) separateFromOriginal() error {
	if restored := ident.ClusterID(r.offers[0].Identity.Cluster); restored != r.Cluster.ID {
		r.plan.Notes = append(r.plan.Notes, fmt.Sprintf("it is restored from volumes of cluster %v, and needs a backup location of its own", r.Cluster.ID))
		r.Cluster.ID = restored
		return r.image.RestoreAs(r.Cluster)
	}
	for _, o := range r.offers {
		if slices.ContainsFunc(r.Stores, func(s *metapb.Store) bool { return s.Id == o.Identity.Store && s.Addr == o.Identity.Addr }) {
			return nil
		}
	}
	r.plan.Notes = append(r.plan.Notes, "all stores have new addresses, so it may be a clone, and needs a backup location of its own")
	return r.image.Relocate()
}

// commit writes the rebuilt records to a staging area in etcd, and makes this driver step down. The next leader
// installs the staged records in place of the current ones. The write continues even if the administrator's client
// disconnects.
func (r *plannedRebuild) commit(t *term) error {
	image, err := r.image.Rebuilt(r.plan.Stores, r.plan.Shards, r.plan.TermBase)
	if err != nil {
		return meta.Refuse("the newest copy cannot be used: %v", err)
	}
	t.log.Warn("rebuilding the records from the stores", "plan", r.statement())
	defer t.end(errRebuilt)
	return t.metaTerm.Stage(t.ctx, image)
}

func (r *plannedRebuild) statement() []string {
	serving := 0
	for _, s := range r.plan.Shards {
		if s.Serves() {
			serving++
		}
	}
	authentication := "off"
	if r.Access.Enabled {
		authentication = "on"
	}
	lines := []string{
		fmt.Sprintf("cluster %v: %s, feature level %d, %s, raft.log=%s, wal.sync=%s", r.Cluster.ID, plural.Of(serving, "shard"), r.Level,
			cmp.Or(r.Mode.Name, pdpb.ModeReadWrite), r.Durability.RaftLog.Word(), r.Durability.WalSync.Word()),
		fmt.Sprintf("%s called, and store %d has the newest copy", plural.Of(len(r.offers), "store"), rebuild.Newest(r.offers).Identity.Store),
		fmt.Sprintf("authentication is %s: %s, %s", authentication, plural.Of(len(r.Access.Users), "user"), plural.Of(len(r.Access.Namespaces), "namespace")),
	}
	if r.Access.UsersWithheld {
		lines = append(lines, "the users are missing, because the stores had no node certificates: restore them with miructl backup restore --no-keys --users")
	}
	return append(lines, r.plan.Notes...)
}
