package schedule

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/shard/partition"
)

// mSplits is the model's part in splits.
type mSplits struct {
	history   History
	lastShard ident.ShardID
	// refusal is the answer of MaySplit. failure, if set, makes each attempt void.
	refusal error
	failure string
	// firstPages and overloads are added to the counters of store 1 each second.
	firstPages, overloads uint64
	// attempts are the times at which splits began.
	attempts []time.Time
	// cuts are those of the latest attempts, by parent.
	cuts map[ident.ShardID]partition.Hash
}

func (m *model) shard(id ident.ShardID) *mShard {
	return m.shards[slices.IndexFunc(m.shards, func(sh *mShard) bool { return sh.ID == id })]
}

func (m *model) splitting() (n int) {
	for _, sh := range m.shards {
		if sh.Split.Running {
			n++
		}
	}
	return n
}

// split advances the running splits and begins new ones.
func (m *model) split(survey *cluster.Survey) {
	for _, sh := range slices.Clone(m.shards) {
		if sh.Split.Running {
			m.copyShard(survey, sh)
		}
	}
	m.stores[0].FirstPages += m.firstPages
	m.stores[0].Overloads += m.overloads
	m.history.Observe(survey, m.rules)
	for _, s := range Splits(m.input(survey)) {
		sh := m.shard(s.Shard)
		m.checkSplit(sh)
		sh.Split.Running, sh.toCopy, sh.Blocked = true, sh.Bytes, "it is being split"
		m.attempts = append(m.attempts, m.now)
		if m.cuts == nil {
			m.cuts = map[ident.ShardID]partition.Hash{}
		}
		m.cuts[sh.ID] = cmp.Or(s.Cut, cluster.Middle(sh.Split.Range))
	}
}

// checkSplit faults a split that competes with another operation for a shard or a store.
func (m *model) checkSplit(sh *mShard) {
	if m.controller.On(sh.ID) != nil || len(sh.hosts) != len(sh.Peers) {
		m.fault("shard %v splits while its members change", sh.ID)
	}
	for _, other := range m.shards {
		op := m.controller.On(other.ID)
		for _, store := range sh.hosts {
			copies := other.Split.Running && other.Peer(store) != nil
			receives := op != nil && op.Wants(store) && other.Peer(store) == nil
			if copies || receives {
				m.fault("shard %v splits while store %v copies shard %v", sh.ID, store, other.ID)
			}
		}
	}
}

func (m *model) copyShard(survey *cluster.Survey, sh *mShard) {
	sh.toCopy -= min(sh.toCopy, m.bytesPerTick)
	switch {
	case m.failure != "" || slices.ContainsFunc(sh.hosts, func(s ident.StoreID) bool { return survey.Store(s).Gone() }):
		sh.Blocked = ""
		sh.Split.Running, sh.Split.Failure, sh.Split.FailedAt = false, m.failure, m.now
		sh.Split.Failures++
	case sh.toCopy == 0 && sh.all(m):
		m.replaceByChildren(sh)
	}
}

func (m *model) replaceByChildren(parent *mShard) {
	var on []int
	for _, store := range parent.hosts {
		on = append(on, int(store))
	}
	half := (parent.Bytes - parent.oneTag) / 2
	first, second := m.addShard(half+parent.oneTag, on...), m.addShard(half, on...)
	first.oneTag = parent.oneTag
	whole, cut := parent.Split.Range, m.cuts[parent.ID]
	for child, r := range map[*mShard]partition.Range{first: {First: whole.First, Last: cut}, second: {First: cut + 1, Last: whole.Last}} {
		child.Heat = parent.Heat / 2
		child.Split = cluster.SplitInfo{
			Range: r, ParentBytes: parent.Bytes, SiblingBytes: parent.Bytes - child.Bytes, SiblingHashes: cluster.Width(whole) - cluster.Width(r),
			Namespaces: slices.DeleteFunc(slices.Clone(parent.Split.Namespaces), func(n cluster.NamespaceInfo) bool { return !r.Contains(n.Hash) }),
		}
	}
	m.shards = slices.DeleteFunc(m.shards, func(sh *mShard) bool { return sh == parent })
}
