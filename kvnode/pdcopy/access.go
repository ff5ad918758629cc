package pdcopy

import (
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// accessKey is the key of the access policy in etcd. The key is part of a stored format, and so never changes.
const accessKey = "/miruvor/access"

// AccessRevision returns the revision of the access policy in a copy of the placement driver's records, or zero if
// the copy has no readable policy.
//
// The policy includes the size limits of caches, which routers enforce by asking stores to evict keys. A restarted
// store needs the revision to refuse such requests from routers whose limits may be outdated (R58).
func AccessRevision(c *pdpb.RecordsCopy) uint64 {
	var policy pdpb.AccessPolicy
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(c.Records[accessKey], &policy); err != nil {
		return 0
	}
	return policy.Revision
}
