package pdcopy

import (
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// accessKey is the key of the access policy in etcd. The key is part of a stored format, and so never changes.
const accessKey = "/miruvor/access"

// AccessRevision returns the revision of the access policy in c. It returns zero if c has no readable policy.
//
// The policy sets the size limits of caches. A router with an older revision could ask for too many evictions, so a
// restarted store needs the revision to refuse that router's eviction requests (R58).
func AccessRevision(c *pdpb.RecordsCopy) uint64 { return accessPolicy(c).Revision }

// Namespaces returns the part of the access policy in c that a backup needs to describe the namespaces. It is empty if
// c has no readable policy.
func Namespaces(c *pdpb.RecordsCopy) *pdpb.AccessPolicy {
	policy := accessPolicy(c)
	return &pdpb.AccessPolicy{Namespaces: policy.GetNamespaces(), KeyspaceEvents: policy.KeyspaceEvents}
}

func accessPolicy(c *pdpb.RecordsCopy) *pdpb.AccessPolicy {
	policy := &pdpb.AccessPolicy{}
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(c.Records[accessKey], policy); err != nil {
		return &pdpb.AccessPolicy{}
	}
	return policy
}
