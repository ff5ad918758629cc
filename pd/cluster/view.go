package cluster

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	// DisconnectedAfter is how long a store may be silent before it counts as
	// disconnected, and DownAfter before it counts as down, unless SetTiming and
	// SetDownAfter say otherwise.
	DisconnectedAfter = 5 * time.Second
	DownAfter         = 5 * time.Minute
	// defaultReplicas is how many voters a shard has where there are enough
	// stores and nobody wants it otherwise.
	defaultReplicas = 3
)

// View is what one term believes, beside what was promised.
type View struct {
	cluster  ident.ClusterID
	settings *pdpb.ClusterSettings
	// revision numbers the term; route versions begin with it.
	revision uint64
	began    time.Time
	timing   Timing
	// downAfter is how long a store may be silent before it counts as down.
	downAfter time.Duration
	// replicas is how many voters a person wants each shard to have, zero if
	// nobody said.
	replicas int

	stores map[ident.StoreID]*store
	shards map[ident.ShardID]*shard
	// inOrder are the shards by id, nil when they have to be sorted anew.
	inOrder []*shard
	// medianWrite is how long writes take half of the stores at most, as of the
	// last picture.
	medianWrite time.Duration
	// fences counts the fences given in this term.
	fences uint64
	// storesVersion grows with every change of a promised store and means the
	// same in every term.
	storesVersion uint64
	// founded: all first shards are promised.
	founded bool
	levels  levels

	pds     []string
	routers map[Attachment]*pdpb.RouterReport
	// attachments counts routers attached so far.
	attachments Attachment
	// contacts holds the time of the latest contact of each kind with other clusters.
	contacts map[contact]time.Time

	// changes counts what watchers of routes must hear of; each shard and the
	// directory (stores, drivers, routers) keep the count of their last change.
	changes          uint64
	directoryChanged uint64
}

// Attachment names a router for as long as it stays attached.
type Attachment uint64

type store struct {
	promised *metapb.Store
	version  uint64 // of promised

	// session is the stream that speaks for the store: the newest one. Zero
	// means that none has in this term.
	session uint64
	// told: the session's full report has come. Before, what is missing from
	// replicas means nothing.
	told       bool
	toldAt     time.Time
	lastReport time.Time
	stats      *pdpb.StoreStats
	replicas   map[ident.ShardID]*pdpb.ReplicaReport
	// hosts are the shards that are promised to it.
	hosts   map[ident.ShardID]*shard
	conduct conduct
	// joined is when it first registered, zero if that was before this term.
	joined time.Time
	// absent: the session has ended, and no other has told anything yet.
	absent bool
	// ordered is what placement wants of it at the moment.
	ordered []*pdpb.Order
	// newest is the highest feature level that its session reported.
	newest level.Level
}

type shard struct {
	promised *metapb.Shard
	belief   belief
	// updatedAt is when this term last heard of a change of the record.
	updatedAt time.Time
	// orphaned: the stream of its leader has ended, and no leader has reported since.
	orphaned bool
	// lastLed is when a leader last said that it leads, or, if none has, when this
	// term heard of the generation.
	lastLed time.Time
	// sealingSince is when this term heard that the generation is about to end,
	// and lastSeal when it heard of the last seal of the current attempt.
	sealingSince, lastSeal time.Time
	traffic                traffic
	// away is since when pictures have missed members on stores that are there.
	away map[ident.PeerID]time.Time

	route   *pdpb.Route
	changed uint64
}

// New makes the view of a term that begins now.
func New(cluster ident.ClusterID, settings *pdpb.ClusterSettings, revision uint64, now time.Time) *View {
	return &View{
		cluster:   cluster,
		settings:  settings,
		revision:  revision,
		began:     now,
		timing:    DefaultTiming,
		downAfter: DownAfter,
		stores:    make(map[ident.StoreID]*store),
		shards:    make(map[ident.ShardID]*shard),
		routers:   make(map[Attachment]*pdpb.RouterReport),
	}
}

// SetDownAfter sets how long a store may be silent before it counts as down.
func (v *View) SetDownAfter(d time.Duration) { v.downAfter = d }

// SetReplicas sets how many voters each shard shall have, zero for the default.
func (v *View) SetReplicas(n int) { v.replicas = n }

// PromiseStore takes in a store's record. Version is the record's revision; an
// older one than is known changes nothing. Changes of different stores must come
// in the order of their versions, or a store might take an incomplete list for
// a complete one. A new start of the store ends the session of the one before.
func (v *View) PromiseStore(record *metapb.Store, version uint64) {
	id := ident.StoreID(record.Id)
	s := v.stores[id]
	if s == nil {
		s = &store{replicas: make(map[ident.ShardID]*pdpb.ReplicaReport), hosts: make(map[ident.ShardID]*shard)}
		v.stores[id] = s
		for shard, sh := range v.shards { // none, where stores come first
			if sh.mayHost(id) {
				s.hosts[shard] = sh
			}
		}
	}
	if s.promised != nil && version <= s.version {
		return
	}
	if s.promised.GetBoot() != record.Boot || record.State == metapb.StoreState_STORE_STATE_REMOVED {
		s.session++
		s.told = false
	}
	s.promised, s.version = record, version
	v.storesVersion = max(v.storesVersion, version)
	v.touchDirectory()
}

// Register takes in the record of a store that has just registered. The silence
// of a new store counts from now. That of a known one goes on, so that a store
// which fails at each start still becomes down.
func (v *View) Register(record *metapb.Store, version uint64, now time.Time) {
	id := ident.StoreID(record.Id)
	_, known := v.stores[id]
	v.PromiseStore(record, version)
	if !known {
		v.stores[id].joined = now
	}
}

// PromiseShard takes in a shard's record.
func (v *View) PromiseShard(record *metapb.Shard, now time.Time) {
	id := ident.ShardID(record.Id)
	sh := v.shards[id]
	if sh == nil {
		sh = &shard{}
		v.shards[id], v.inOrder = sh, nil
	}
	if sh.promised == nil || sh.promised.Generation < record.Generation {
		sh.lastLed = now
	}
	if sh.promised.GetSeal().GetAttempt() < record.GetSeal().GetAttempt() {
		sh.sealingSince, sh.lastSeal = now, now
	}
	for _, former := range sh.promised.GetStores() {
		if s := v.stores[ident.StoreID(former)]; s != nil {
			delete(s.hosts, id)
		}
	}
	sh.promised, sh.updatedAt = record, now
	for _, host := range record.Stores {
		if s := v.stores[ident.StoreID(host)]; s != nil {
			s.hosts[id] = sh
		}
	}
	v.refreshRoute(sh)
}

// PromiseFounded says that no further first shard will come.
func (v *View) PromiseFounded() { v.founded = true }

// Founded reports whether all first shards are promised.
func (v *View) Founded() bool { return v.founded }

// StoreIDs lists the registered stores that were not removed.
func (v *View) StoreIDs() []ident.StoreID {
	var ids []ident.StoreID
	for _, s := range v.sortedStores() {
		if s.promised.State != metapb.StoreState_STORE_STATE_REMOVED {
			ids = append(ids, s.id())
		}
	}
	return ids
}

// Founders lists the stores on which the first shards can be made: those that
// run. A shard is formed by all of its first stores, so one that registered and
// never comes back would keep it from that for ever.
func (v *View) Founders(now time.Time) []ident.StoreID {
	return slices.DeleteFunc(v.StoreIDs(), func(id ident.StoreID) bool {
		s := v.stores[id]
		return !s.told || s.absent || !v.connected(s, now)
	})
}

// Cramped lists those of the founders that will not take their part of the first
// shards, which is need replicas for some. A shard that cannot be made on its
// stores never has a leader, who alone could move it.
func (v *View) Cramped(founders []ident.StoreID) (need int, cramped []ident.StoreID) {
	if len(founders) == 0 {
		return 0, nil
	}
	shards, replicas := int(v.settings.GetShards()), min(int(v.settings.GetReplicationFactor()), len(founders))
	need = shards/len(founders)*replicas + min(shards%len(founders), replicas)
	for _, id := range founders {
		if most := int(v.stores[id].stats.GetMaxReplicas()); most > 0 && need > most {
			cramped = append(cramped, id)
		}
	}
	return need, cramped
}

// Stores lists the promised stores and their version.
func (v *View) Stores() (version uint64, stores []*metapb.Store) {
	for _, s := range v.sortedStores() {
		stores = append(stores, s.promised)
	}
	return v.storesVersion, stores
}

func (v *View) sortedStores() []*store {
	all := make([]*store, 0, len(v.stores))
	for _, s := range v.stores {
		all = append(all, s)
	}
	slices.SortFunc(all, func(a, b *store) int { return cmp.Compare(a.id(), b.id()) })
	return all
}

// sortedShards lists the shards by id. Nobody may change the list.
func (v *View) sortedShards() []*shard {
	if v.inOrder != nil || len(v.shards) == 0 {
		return v.inOrder
	}
	for _, sh := range v.shards {
		v.inOrder = append(v.inOrder, sh)
	}
	slices.SortFunc(v.inOrder, func(a, b *shard) int { return cmp.Compare(a.id(), b.id()) })
	return v.inOrder
}

func (s *store) id() ident.StoreID  { return ident.StoreID(s.promised.Id) }
func (sh *shard) id() ident.ShardID { return ident.ShardID(sh.promised.Id) }

// state is the store's promised state unless its silence says otherwise. A
// store that has not reported in this term counts as silent since its begin.
func (v *View) state(s *store, now time.Time) metapb.StoreState {
	if s.promised.State == metapb.StoreState_STORE_STATE_REMOVED {
		return s.promised.State
	}
	switch silence := v.silence(s, now); {
	case silence > v.downAfter:
		return metapb.StoreState_STORE_STATE_DOWN
	case silence > v.timing.Disconnected || s.lastReport.IsZero():
		return metapb.StoreState_STORE_STATE_DISCONNECTED
	}
	return s.promised.State
}

func (v *View) silence(s *store, now time.Time) time.Duration {
	return now.Sub(cmp.Or(s.lastReport, s.joined, v.began))
}

func (v *View) connected(s *store, now time.Time) bool {
	return s != nil && !s.lastReport.IsZero() && v.silence(s, now) <= v.timing.Disconnected
}
