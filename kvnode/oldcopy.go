package kvnode

import (
	"errors"
	"fmt"

	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/peerpb"
)

// refusedAsOldCopy records that a peer or the placement driver has recognised the data directory as an old copy,
// so that later starts fail too (R1). It returns the error with which this process ends.
func (n *Node) refusedAsOldCopy(witness string, verdict *metapb.OldCopy) error {
	remedy := lineage.Remedy
	if n.config.CopiedRaftLog == segment.DiscardCopies {
		remedy = "start it once more with --copied-raft-log=discard, and its replicas rejoin with new IDs"
	}
	refusal := fmt.Errorf("%s refuses store %d: %w; %s", witness, n.local.Identity.Store, &lineage.OldCopyError{Detail: verdict}, remedy)
	return errors.Join(refusal, n.local.RecordRefusal(verdict))
}

// verdictOfPD returns the details if the placement driver's error refuses this store as an old copy, and
// otherwise nil.
func verdictOfPD(err error) *metapb.OldCopy {
	for _, detail := range status.Convert(err).Details() {
		if verdict, ok := detail.(*metapb.OldCopy); ok {
			return verdict
		}
	}
	return nil
}

// verdictOfPeer returns the details if another store refuses this store for running on an old copy of its data
// directory. Otherwise it returns nil.
func verdictOfPeer(r *transport.Refused) *metapb.OldCopy {
	stale := r.Reason == peerpb.Refusal_REFUSAL_STALE_BOOT || r.Reason == peerpb.Refusal_REFUSAL_SECOND_NONCE
	if stale && r.OldCopy == nil { // releases up to 0.4 send only the text
		return &metapb.OldCopy{Cause: r.Text}
	}
	return r.OldCopy
}
