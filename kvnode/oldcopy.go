package kvnode

import (
	"errors"
	"fmt"

	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/proto/metapb"
)

// refusedAsOldCopy is called when a peer or the placement driver says that this store's data directory is an outdated
// copy. It persists that verdict, so that later starts fail too (R1). The process should exit with the returned
// error.
func (n *Node) refusedAsOldCopy(witness string, verdict *metapb.OldCopy) error {
	remedy := lineage.Remedy
	if n.config.CopiedRaftLog == segment.DiscardCopies {
		remedy = "start it once more with --copied-raft-log=discard, and its replicas rejoin with new IDs"
	}
	refusal := fmt.Errorf("%s refuses store %d: %w; %s", witness, n.local.Identity.Store, &lineage.OldCopyError{Detail: verdict}, remedy)
	return errors.Join(refusal, n.local.RecordRefusal(verdict))
}

// verdictOfPD checks whether an error from the placement driver says that this store runs on an outdated copy of its
// data directory. It returns the details if so, and otherwise nil.
func verdictOfPD(err error) *metapb.OldCopy {
	for _, detail := range status.Convert(err).Details() {
		if verdict, ok := detail.(*metapb.OldCopy); ok {
			return verdict
		}
	}
	return nil
}
