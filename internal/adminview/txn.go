package adminview

import (
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// Transactions lists the shards with open transactions or recent conflicts.
type Transactions struct {
	// Shards holds the transaction statistics of each shard. Shards with a stuck transaction come first. The others
	// are sorted by how often requests find a key locked, highest rate first.
	Shards []ShardTransactions `json:"shards"`
	// Leaderless lists the shards that have no leader, and whose transactions are therefore unknown.
	Leaderless []uint64 `json:"shards_without_leader"`
}

// ShardTransactions holds one shard's statistics on the multi-shard transactions in which it takes part.
type ShardTransactions struct {
	Shard       uint64 `json:"shard"`
	LeaderStore uint64 `json:"leader_store"`
	Open        uint32 `json:"open"`
	OpenBytes   uint64 `json:"open_bytes"`
	OldestAgeMs uint64 `json:"oldest_age_ms"`
	// DecidedBy is the shard that decides whether the oldest open transaction commits or aborts.
	DecidedBy uint64 `json:"oldest_decided_by,omitempty"`
	// Stuck gives the cause and the remedy if a transaction is stuck.
	Stuck     string  `json:"stuck,omitempty"`
	Decisions uint32  `json:"decisions"`
	Waiting   uint32  `json:"waiting"`
	Conflicts float64 `json:"conflicts_per_second"`
	LockWaits float64 `json:"lock_waits_per_second"`
	// Key is the start of the key at whose lock the last conflict or wait happened, or of a key of an old transaction.
	Key string `json:"key,omitempty"`
}

// TransactionsOf converts the placement driver's list of transactions to the form that is displayed.
func TransactionsOf(list *pdpb.ListTransactionsResponse) Transactions {
	v := Transactions{Shards: []ShardTransactions{}, Leaderless: append([]uint64{}, list.Leaderless...)}
	for _, s := range list.Shards {
		v.Shards = append(v.Shards, ShardTransactions{
			Shard: s.Shard, LeaderStore: s.LeaderStore, Open: s.Open, OpenBytes: s.OpenBytes,
			OldestAgeMs: s.OldestAgeMs, DecidedBy: s.OldestHomeShard, Stuck: s.Stuck,
			Decisions: s.Decisions, Waiting: s.Waiting, Conflicts: s.ConflictsPerSecond, LockWaits: s.LockWaitsPerSecond, Key: string(s.Key),
		})
	}
	slices.SortStableFunc(v.Shards, func(a, b ShardTransactions) int {
		return cmp.Or(cmp.Compare(b.stuckMs(), a.stuckMs()), cmp.Compare(b.Conflicts+b.LockWaits, a.Conflicts+a.LockWaits))
	})
	return v
}

func (s ShardTransactions) stuckMs() uint64 {
	if s.Stuck == "" {
		return 0
	}
	return s.OldestAgeMs
}
