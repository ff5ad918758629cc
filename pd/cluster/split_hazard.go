package cluster

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
)

// splitHazard says why a split could break client applications, or returns "". Atomic batches and MSETNX work on any
// keys that happen to be in one shard. If a split separates those keys, the same commands need a transaction over
// several shards. Both the stores and the routers must support such transactions (S28).
func (v *View) splitHazard() string {
	if !v.hasTransactions() {
		return fmt.Sprintf("the cluster is below feature level %d", level.Transactions)
	}
	if old := v.routersBelow(level.Transactions); len(old) > 0 {
		return fmt.Sprintf("router %s does not support feature level %d", old[0], level.Transactions)
	}
	return ""
}

// SplitBreaksPrograms reports whether splitting the shard could break applications that write several keys
// atomically. Such a split needs an administrator's confirmation.
func (v *View) SplitBreaksPrograms(id ident.ShardID) bool {
	sh := v.anyShard(id)
	return sh == nil || v.splitHazard() != "" || v.shardLevel(sh) < level.Transactions
}
