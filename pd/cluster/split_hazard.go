package cluster

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
)

// splitHazard says why a split can break programs; empty if it cannot. Atomic batches and MSETNX
// accept keys that merely share a shard. Once a split has separated such keys, only a transaction
// over several shards keeps them working, and both the stores and the router must support it (S28).
func (v *View) splitHazard() string {
	if !v.hasTransactions() {
		return fmt.Sprintf("the cluster is below feature level %d", level.Transactions)
	}
	if old := v.routersBelow(level.Transactions); len(old) > 0 {
		return fmt.Sprintf("router %s does not support feature level %d", old[0], level.Transactions)
	}
	return ""
}

// SplitBreaksPrograms reports whether the split of a shard needs an administrator's confirmation.
func (v *View) SplitBreaksPrograms(id ident.ShardID) bool {
	sh := v.anyShard(id)
	return sh == nil || v.splitHazard() != "" || v.shardLevel(sh) < level.Transactions
}
