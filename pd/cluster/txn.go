package cluster

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// A transaction over several shards locks its keys until one shard, called its home, has decided the outcome. If a
// router dies, other routers end its transactions after a few seconds, which requires the home shard to be available.
// The placement driver takes no part in this. It only explains why a transaction stays open.

// halfTransactions warns an administrator that a recovery may have left transactions half applied. It is appended to
// the description of the possible data loss.
const halfTransactions = "; transactions over several shards may be applied only in part"

// SetTxnSync records the setting txn.sync: whether stores must sync each step of a transaction to disk before they
// answer.
func (v *View) SetTxnSync(on bool) { v.txnSyncOff = !on }

// TxnSyncOff reports whether the setting txn.sync is off.
func (v *View) TxnSyncOff() bool { return v.txnSyncOff }

// unsyncedSteps returns a warning if a shard's recovery may have left transactions half applied, and otherwise "".
// Stores normally prevent that by syncing each step of a transaction to disk. There are two exceptions:
//   - The setting txn.sync is off.
//   - The Raft log is on disk, and stores rely on it instead (X22). But a recovery means that most replicas have lost
//     that log.
func (v *View) unsyncedSteps() string {
	switch {
	case v.Durability().Plan().Certain.LogOnDisk():
		return halfTransactions + ", because the logs on disk were lost too"
	case v.txnSyncOff:
		return halfTransactions + ", because txn.sync was off"
	}
	return ""
}

// Transactions lists the shards that have open transactions or recent conflicts. It does not explain why a
// transaction is stuck; the caller gets that from pd/health.
func (v *View) Transactions(now time.Time) *pdpb.ListTransactionsResponse {
	list := &pdpb.ListTransactionsResponse{}
	for _, sh := range v.sortedShards() {
		if !v.led(sh, now) {
			list.Leaderless = append(list.Leaderless, uint64(sh.id()))
			continue
		}
		r, rates := v.leaderReport(sh).GetTxns(), &sh.contention
		if r.GetOpen() == 0 && r.GetDecisions() == 0 && !rates.recent() {
			continue
		}
		row := &pdpb.ShardTransactions{
			Shard: uint64(sh.id()), LeaderStore: uint64(sh.leaderView.leader.Store()),
			Open: r.GetOpen(), OpenBytes: r.GetOpenBytes(), Decisions: r.GetDecisions(), Waiting: r.GetWaiting(),
			ConflictsPerSecond: rates.conflicts, LockWaitsPerSecond: rates.lockWaits, Key: r.GetKey(),
		}
		if home := v.homeOfOldest(r); home != nil {
			row.OldestAgeMs, row.OldestHomeShard = r.OldestAgeMs, uint64(home.id())
		}
		list.Shards = append(list.Shards, row)
	}
	return list
}

// withoutTransactions returns the report without its transactions, for users who may only monitor. The report of a
// transaction reveals one of its keys, which only administrators may see.
func withoutTransactions(r *pdpb.ReplicaReport) *pdpb.ReplicaReport {
	if r.GetTxns() == nil {
		return r
	}
	r = proto.CloneOf(r)
	r.Txns = nil
	return r
}

func oldestAge(r *pdpb.TxnReport) time.Duration {
	return time.Duration(r.GetOldestAgeMs()) * time.Millisecond
}

// homeOfOldest returns the home of the oldest open transaction. It returns nil if no transaction is open.
func (v *View) homeOfOldest(r *pdpb.TxnReport) *shard {
	if r.GetOpen() == 0 {
		return nil
	}
	return v.shardOfHash(r.OldestHome)
}

// contention measures how much the requests to one shard compete for locks. It holds the conflicts and lock waits per
// second at the shard's leader, smoothed over about ten seconds.
type contention struct {
	leader               uint64 // the replica whose counters were last seen
	at                   time.Time
	last                 *pdpb.TxnReport
	conflicts, lockWaits float64
}

// observe updates the rates of conflicts and lock waits from the counters in a leader's report. The first report of a
// new leader leaves the rates unchanged, because there are no earlier counters to compare it with.
func (c *contention) observe(r *pdpb.ReplicaReport, now time.Time) {
	was, is, elapsed := c.last, r.Txns, now.Sub(c.at).Seconds()
	same := c.leader == r.Peer && is.GetConflicts() >= was.GetConflicts() && is.GetLockWaits() >= was.GetLockWaits()
	if same && elapsed > 0 {
		part := min(1, elapsed/10)
		c.conflicts += part * (float64(is.GetConflicts()-was.GetConflicts())/elapsed - c.conflicts)
		c.lockWaits += part * (float64(is.GetLockWaits()-was.GetLockWaits())/elapsed - c.lockWaits)
	}
	c.leader = r.Peer
	c.at = now
	c.last = is
}

// recent reports whether the shard has had conflicts or lock waits lately. With this threshold, a single such event
// counts as recent for about seven seconds.
func (c *contention) recent() bool { return max(c.conflicts, c.lockWaits) >= 0.05 }
