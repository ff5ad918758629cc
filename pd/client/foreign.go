package client

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/flagconfig"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// A placement driver that starts with an empty directory creates a new cluster at the old cluster's address.
// Processes of the old cluster must not follow that driver. So a client that knows its cluster sends the cluster ID
// with every call, and a driver of another cluster refuses the call. A call may have begun before the client knew
// the ID, so the client also checks the responses.

// Metadata keys that identify the caller.
const (
	clusterKey = "miruvor-cluster"
	memberKey  = "miruvor-member-bin"
)

// Caller identifies the sender of a call to a placement driver. It is sent in the call's metadata.
type Caller struct {
	Cluster ident.ClusterID // zero if the sender does not know it
	Member  string          // the name of the calling store or router; empty for a tool
}

// CallerOf returns the sender of an incoming call.
func CallerOf(ctx context.Context) (c Caller) {
	if v := metadata.ValueFromIncomingContext(ctx, clusterKey); len(v) > 0 {
		id, _ := strconv.ParseUint(v[0], 16, 64) // a malformed ID counts as none
		c.Cluster = ident.ClusterID(id)
	}
	if v := metadata.ValueFromIncomingContext(ctx, memberKey); len(v) > 0 {
		c.Member = v[0]
	}
	return c
}

// Outgoing adds the caller to the metadata of outgoing calls.
func (c Caller) Outgoing(ctx context.Context) context.Context {
	if c == (Caller{}) {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, clusterKey, c.Cluster.String(), memberKey, c.Member)
}

// Bind ties the client to a cluster: from now on it skips placement drivers of
// other clusters. Only the first ID other than zero counts.
func (c *Client) Bind(cluster ident.ClusterID) {
	if cluster != 0 && c.cluster.CompareAndSwap(0, uint64(cluster)) {
		close(c.bound)
	}
}

// Cluster returns the ID of the only cluster whose drivers the client accepts, or zero if Bind has not set it yet.
func (c *Client) Cluster() ident.ClusterID { return ident.ClusterID(c.cluster.Load()) }

func (c *Client) caller() Caller {
	return Caller{Cluster: c.Cluster(), Member: c.options.Member}
}

// ForeignError means that a placement driver belongs to another cluster than the
// caller.
type ForeignError struct {
	Driver, Caller ident.ClusterID
}

func (e *ForeignError) Error() string {
	return fmt.Sprintf("wrong cluster: this placement driver belongs to cluster %v, not to cluster %v; "+
		"if it has lost its data directory, restore the directory or run miructl pd recover (docs/operations/placement-driver.md), "+
		"otherwise correct --pd of the stores and routers and restart them", e.Driver, e.Caller)
}

// Refusal converts the error to the gRPC status that a placement driver sends.
func (e *ForeignError) Refusal() error {
	st := status.New(codes.FailedPrecondition, e.Error())
	if detailed, err := st.WithDetails(&pdpb.ForeignDriver{Cluster: uint64(e.Driver)}); err == nil {
		st = detailed
	}
	return st.Err()
}

func isForeign(err error) bool { return errors.As(err, new(*ForeignError)) }

// checkResponse returns a ForeignError if a response names another cluster.
func (c Caller) checkResponse(resp any) error {
	named, ok := resp.(interface{ GetCluster() uint64 })
	if !ok || !c.Cluster.Conflicts(ident.ClusterID(named.GetCluster())) {
		return nil
	}
	return &ForeignError{Driver: ident.ClusterID(named.GetCluster()), Caller: c.Cluster}
}

// checkDetails returns a ForeignError if the gRPC status details of err show that the driver belongs to another
// cluster. Otherwise it returns err unchanged.
func (c Caller) checkDetails(err error) error {
	for _, detail := range status.Convert(err).Details() {
		if foreign := c.checkResponse(detail); foreign != nil {
			return foreign
		}
	}
	return err
}

// CheckRefusal checks that a final refusal comes from the caller's own cluster. A store or router exits after such a
// refusal, so it must not trust one from the wrong server. The function "discover" supplies the server's cluster ID.
// If that ID is different or unknown, CheckRefusal replaces err with a retryable error.
func (c Caller) CheckRefusal(err error, discover func() (*pdpb.DiscoverResponse, error)) error {
	err = c.checkDetails(err)
	if !Refused(err) || c.Cluster == 0 || c.Member == "" {
		return err
	}
	sender, _ := discover() // if this fails, the cluster ID reads as zero, which is handled below
	if foreign := c.checkResponse(sender); foreign != nil {
		return foreign
	}
	if sender.GetCluster() == 0 {
		return fmt.Errorf("ignoring a refusal from a server that is not known to be a placement driver of cluster %v: %s", c.Cluster, plain(err))
	}
	return err
}

// identify asks a placement driver which cluster it belongs to. If the endpoint is a router, the call fails with
// Unimplemented.
func (c *Client) identify(ctx context.Context, at endpoint, req *pdpb.DiscoverRequest) (*pdpb.DiscoverResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, c.options.CallTimeout)
	defer cancel()
	req.CertificateIssues = CertificateIssues(c.options.TLS)
	if c.options.Member != "" {
		req.Process = DescribeProcess(c.options.Member, memory.ShareFrom(ctx), flagconfig.SettingsFrom(ctx), c.options.TLS, c.opened)
	}
	// Set the caller's metadata again. The metadata in ctx may date from before the client knew its cluster ID.
	caller := c.caller()
	found, err := pdpb.NewPDClient(at.conn).Discover(caller.Outgoing(metadata.NewOutgoingContext(ctx, nil)), req)
	if err != nil {
		return nil, caller.checkDetails(err)
	}
	return found, caller.checkResponse(found)
}
