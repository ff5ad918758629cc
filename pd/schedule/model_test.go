package schedule

import (
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// model is a cluster that obeys: it knows of Raft what placement depends on.
// Second after second it is painted, passed over, and does as instructed.
type model struct {
	now        time.Time
	rules      placement.Rules
	controller *operation.Controller
	stores     []*mStore
	shards     []*mShard
	downAfter  time.Duration
	paused     []string
	// bytesPerTick come to each learner.
	bytesPerTick uint64
	// sendersShare makes the learners of one sender share bytesPerTick. sending counts them.
	sendersShare bool
	sending      map[ident.StoreID]uint64

	// planned counts operations by scheduler; moved, transferred and taken count
	// what was really done.
	planned            map[string]int
	moved, transferred int
	// repairsSent counts the snapshots that each store has sent for repairs.
	repairsSent map[ident.StoreID]int
	// wrong is the first instruction that must never have been given.
	wrong string
	// replicasAt is the setting under which each operation was planned.
	replicasAt map[*operation.Operation]int

	mSplits
	origins  cluster.Origins
	locality Locality

	shrinkage Shrinkage
	shrinking bool
}

type mStore struct {
	cluster.StoreInfo
	up        bool
	downSince time.Time
	// deaf: it reports, and nothing that other stores send gets there.
	deaf  bool
	names uint64
	// stalledAt is when it stopped taking entries, or zero.
	stalledAt time.Time
	// damaged: its replicas are suspended.
	damaged bool
}

type mShard struct {
	cluster.ShardInfo
	hosts   []ident.StoreID
	waiting []ident.PeerID
	// departed are the removed replicas of hosts. They keep their IDs until they are sealed.
	departed []ident.PeerID
	joining  []*pdpb.PeerChange // of a joint configuration that is to be left
	behind   map[ident.PeerID]uint64
	// changedAt is when the configuration last changed.
	changedAt time.Time
	// oneTag of its bytes cannot be divided. toCopy is what its split has yet to copy.
	oneTag, toCopy uint64
}

func newModel(stores, shards int) *model {
	m := &model{
		now: time.Unix(1_000_000, 0), rules: placement.Rules{SplitAutoOff: true}.WithDefaults(), controller: operation.NewController(),
		downAfter: 30 * time.Second, bytesPerTick: 1 << 40, planned: map[string]int{}, replicasAt: map[*operation.Operation]int{},
		repairsSent: map[ident.StoreID]int{},
	}
	for range stores {
		m.join(nil)
	}
	if shards > 0 {
		m.bootstrap(shards, 1<<20)
	}
	return m
}

func (m *model) join(labels map[string]string) *mStore {
	s := &mStore{up: true, StoreInfo: cluster.StoreInfo{
		ID: ident.StoreID(len(m.stores) + 1), Labels: labels, Weight: 1, CapacityBytes: 1 << 50, AvailableBytes: 1 << 50,
	}}
	m.stores = append(m.stores, s)
	return s
}

func (m *model) addShard(bytes uint64, on ...int) *mShard {
	sh := &mShard{behind: map[ident.PeerID]uint64{}}
	m.lastShard++
	sh.ID, sh.Generation, sh.Conf, sh.Bytes = m.lastShard, 1, 1, bytes
	sh.Split.Range.Last = 1<<28 - 1
	for _, s := range on {
		store := m.stores[s-1]
		sh.Peers = append(sh.Peers, cluster.PeerInfo{ID: store.name(), Role: metapb.PeerRole_PEER_ROLE_VOTER})
		sh.hosts = append(sh.hosts, store.ID)
	}
	sh.Leader = sh.Peers[0].ID
	m.shards = append(m.shards, sh)
	return sh
}

func (s *mStore) name() ident.PeerID {
	s.names++
	return ident.NewPeerID(s.ID, 1, s.names)
}

func (m *model) store(id ident.StoreID) *mStore { return m.stores[id-1] }

func (m *model) kill(id ident.StoreID) {
	if s := m.store(id); s.up {
		s.up, s.downSince = false, m.now
	}
}

// stall fills a store's disk, so that its replicas take no more entries. The shards are quiet, so they lack only a few.
func (m *model) stall(id ident.StoreID) {
	s := m.store(id)
	s.occupy(1)
	s.DiskLow, s.stalledAt = true, m.now
}

// lacksConf reports whether a member stalled before the shard's configuration last changed.
func (sh *mShard) lacksConf(m *model, p *cluster.PeerInfo) bool {
	at := m.store(p.Store()).stalledAt
	return !at.IsZero() && !sh.changedAt.Before(at)
}

func (m *model) revive(id ident.StoreID) { m.store(id).up = true }

// run lets seconds pass until quiet ones in a row saw no operation, and returns
// how many passed. It gives up after most.
func (m *model) run(quiet, most int) int {
	calm := 0
	for n := range most {
		m.tick()
		if calm++; len(m.controller.Running()) > 0 || m.splitting() > 0 {
			calm = 0
		}
		if calm >= quiet {
			return n
		}
	}
	return most
}

// tick is one second.
func (m *model) tick() {
	m.now = m.now.Add(time.Second)
	m.countSending()
	for _, sh := range m.shards {
		m.live(sh)
	}
	survey := m.paint()
	m.locality = m.locality.Observe(survey, m.rules)
	m.shrinking = m.shrinkage.Observe(survey)
	acts, _ := m.controller.Advance(survey)
	for _, act := range acts {
		m.check(survey, act)
		m.obey(act)
	}
	for _, op := range Pass(m.input(survey)) {
		if err := m.controller.Take(op, m.now); err != nil {
			m.wrong = err.Error()
		}
		m.planned[op.By]++
		m.replicasAt[op] = m.rules.Replicas
	}
	m.split(survey)
	m.tidy()
}

func (m *model) input(survey *cluster.Survey) Input {
	return Input{
		Survey: survey, Rules: m.rules, Controller: m.controller, Locality: m.locality, Shrinking: m.shrinking,
		Paused:  func(name string) bool { return slices.Contains(m.paused, name) },
		History: &m.history, MaySplit: func(ident.ShardID) error { return m.refusal },
	}
}

func (m *model) paint() *cluster.Survey {
	survey := cluster.Survey{At: m.now, Settled: true, Origins: m.origins}
	held := make([]uint64, len(m.stores))
	for _, sh := range m.shards {
		for i := range sh.Peers {
			held[sh.Peers[i].Store()-1] += sh.Bytes
		}
	}
	for i, s := range m.stores {
		info := s.StoreInfo
		info.SteadyFor = m.now.Sub(s.downSince)
		info.AvailableBytes -= min(info.AvailableBytes, held[i])
		switch away := m.now.Sub(s.downSince); {
		case !s.up && away > m.downAfter:
			info.State = metapb.StoreState_STORE_STATE_DOWN
		case !s.up && away > 5*time.Second:
			info.State = metapb.StoreState_STORE_STATE_DISCONNECTED
		default:
			info.State = metapb.StoreState_STORE_STATE_UP
		}
		survey.Stores = append(survey.Stores, info)
	}
	for _, sh := range m.shards {
		survey.Shards = append(survey.Shards, m.paintShard(sh))
	}
	return cluster.NewSurvey(survey)
}

func (m *model) paintShard(sh *mShard) cluster.ShardInfo {
	info := sh.ShardInfo
	info.Hosts, info.Waiting, info.Joint = slices.Clone(sh.hosts), slices.Clone(sh.waiting), sh.joining != nil
	info.Peers, info.Departed = slices.Clone(sh.Peers), slices.Clone(sh.departed)
	for i := range info.Peers {
		peer := &info.Peers[i]
		peer.Live = m.store(peer.Store()).up || m.now.Sub(m.store(peer.Store()).downSince) <= 5*time.Second
		peer.Suspended = m.store(peer.Store()).damaged
		peer.CaughtUp = peer.Live && !peer.Suspended && sh.behind[peer.ID] == 0
		if m.sendersShare && sh.behind[peer.ID] > 0 {
			peer.ReceivedBytes, peer.TotalBytes = sh.Bytes-sh.behind[peer.ID], sh.Bytes
		}
		peer.Stalled = peer.Live && peer.Votes() && len(sh.hosts) > len(sh.Peers) && sh.lacksConf(m, peer)
	}
	if !sh.quorum(m) {
		info.Leader = 0
	}
	return info
}

// live lets a shard elect, catch up, and leave a joint configuration.
func (m *model) live(sh *mShard) {
	if !sh.quorum(m) {
		return
	}
	if p := sh.Peer(sh.Leader.Store()); p == nil || !p.Votes() || !m.store(p.Store()).up {
		for i := range sh.Peers {
			if p := &sh.Peers[i]; p.Votes() && m.store(p.Store()).up && sh.behind[p.ID] == 0 {
				sh.Leader = p.ID
			}
		}
	}
	for id, bytes := range sh.behind {
		if s := m.store(id.Store()); s.up && !s.deaf {
			sh.behind[id] = bytes - min(bytes, m.bytesPerTick/max(1, m.sending[sh.Leader.Store()]))
		}
	}
	if sh.joining != nil {
		sh.apply(sh.joining)
		sh.joining = nil
		sh.Conf++
	}
}

func (sh *mShard) quorum(m *model) bool {
	all, live := 0, 0
	for i := range sh.Peers {
		count := sh.Peers[i].Votes()
		if count {
			all++
		}
		if count && m.store(sh.Peers[i].Store()).up {
			live++
		}
	}
	return 2*live > all
}

// all reports whether all voters live, are intact and have the configuration: only then a store may leave S.
func (sh *mShard) all(m *model) bool {
	for i := range sh.Peers {
		if p := &sh.Peers[i]; p.Votes() && (!m.store(p.Store()).up || m.store(p.Store()).damaged || sh.lacksConf(m, p)) {
			return false
		}
	}
	return true
}

func (m *model) obey(act *operation.Act) {
	sh := m.shard(act.Shard)
	if act.Host != 0 {
		sh.hosts = append(sh.hosts, act.Host)
		return
	}
	if s := m.store(act.To); !s.up {
		return
	}
	switch instr := act.Instruction; {
	case instr.GetSeal() != nil:
		sh.departed = slices.DeleteFunc(sh.departed, onStore(act.To)) // tidy gives it the new ID
	case instr.GetTransfer() != nil:
		to := ident.PeerID(instr.GetTransfer().To)
		if transferee := m.store(to.Store()); sh.Leader.Store() == act.To && transferee.up && !transferee.deaf && sh.joining == nil {
			sh.Leader = to
			m.transferred++
		}
	case instr.GetChange() != nil:
		if c := instr.GetChange(); sh.Leader.Store() == act.To && c.ConfIndex == sh.Conf && sh.joining == nil && sh.quorum(m) {
			m.change(sh, c)
		}
	}
}

func (m *model) change(sh *mShard, c *pdpb.Change) {
	sh.Conf++
	sh.changedAt = m.now
	if len(c.Changes) > 1 {
		sh.joining = c.Changes
		m.moved++
		return
	}
	if c.Changes[0].Kind == pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_LEARNER && m.controller.On(sh.ID).By == "repair" {
		m.repairsSent[sh.Leader.Store()]++
	}
	sh.apply(c.Changes)
}

func (sh *mShard) apply(changes []*pdpb.PeerChange) {
	for _, c := range changes {
		id := ident.PeerID(c.Peer)
		switch c.Kind {
		case pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_LEARNER:
			sh.Peers = append(sh.Peers, cluster.PeerInfo{ID: id, Role: metapb.PeerRole_PEER_ROLE_LEARNER})
			sh.behind[id] = sh.Bytes
			sh.waiting = slices.DeleteFunc(sh.waiting, func(w ident.PeerID) bool { return w == id })
		case pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_VOTER:
			sh.Peer(id.Store()).Role = metapb.PeerRole_PEER_ROLE_VOTER
		case pdpb.PeerChangeKind_PEER_CHANGE_KIND_REMOVE:
			sh.Peers = slices.DeleteFunc(sh.Peers, func(p cluster.PeerInfo) bool { return p.ID == id })
			sh.departed = append(sh.departed, id)
			delete(sh.behind, id)
		}
	}
}

func onStore(store ident.StoreID) func(ident.PeerID) bool {
	return func(id ident.PeerID) bool { return id.Store() == store }
}

// tidy does what follows from S: stores of it create a replica, and those that
// neither are members nor shall be leave it.
func (m *model) tidy() {
	for _, sh := range m.shards {
		for _, s := range sh.hosts {
			created := sh.Peer(s) != nil || slices.ContainsFunc(slices.Concat(sh.waiting, sh.departed), onStore(s))
			if m.store(s).up && !created {
				sh.waiting = append(sh.waiting, m.store(s).name())
			}
		}
		op := m.controller.On(sh.ID)
		left := func(s ident.StoreID) bool { return sh.Peer(s) == nil && (op == nil || !op.Wants(s)) && sh.all(m) }
		sh.hosts = slices.DeleteFunc(sh.hosts, left)
		sh.waiting = slices.DeleteFunc(sh.waiting, func(w ident.PeerID) bool { return left(w.Store()) })
		sh.departed = slices.DeleteFunc(sh.departed, func(d ident.PeerID) bool { return left(d.Store()) })
	}
}

// check judges an instruction by the survey alone, and not by the code that made it:
// both halves of the configuration that it leads to must keep a majority that
// was seen alive, a learner must come before a voter, and a joint configuration
// must not be touched.
func (m *model) check(survey *cluster.Survey, act *operation.Act) {
	change := act.Instruction.GetChange()
	if change == nil {
		return
	}
	sh := survey.Shard(act.Shard)
	alive, voters := map[uint64]bool{}, map[uint64]bool{}
	for i := range sh.Peers {
		alive[uint64(sh.Peers[i].ID)] = sh.Peers[i].Live
		if sh.Peers[i].Votes() {
			voters[uint64(sh.Peers[i].ID)] = true
		}
	}
	old := voteCount(voters, alive)
	for _, c := range change.Changes {
		switch peer := sh.Peer(ident.PeerID(c.Peer).Store()); {
		case c.Kind == pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_VOTER && (peer == nil || !peer.CaughtUp):
			m.fault("shard %v: %v becomes a voter before it has caught up", sh.ID, ident.PeerID(c.Peer))
		case c.Kind == pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_VOTER:
			voters[c.Peer] = true
		case c.Kind == pdpb.PeerChangeKind_PEER_CHANGE_KIND_REMOVE:
			delete(voters, c.Peer)
		case peer != nil:
			m.fault("shard %v: %v becomes a learner, and the store has a member", sh.ID, ident.PeerID(c.Peer))
		case !slices.Contains(sh.Hosts, ident.PeerID(c.Peer).Store()):
			m.fault("shard %v: %v becomes a learner before it is recorded", sh.ID, ident.PeerID(c.Peer))
		}
	}
	if next := voteCount(voters, alive); !old || !next {
		m.fault("shard %v: the change %v of %v loses the quorum", sh.ID, change, sh.Peers)
	}
	m.checkRedundancy(sh, voters)
	if sh.Joint || act.To != sh.Leader.Store() {
		m.fault("shard %v: a change in a joint configuration, or to one that does not lead", sh.ID)
	}
}

func voteCount(voters, alive map[uint64]bool) bool {
	live := 0
	for v := range voters {
		if alive[v] {
			live++
		}
	}
	return 2*live > len(voters)
}

func (m *model) fault(format string, args ...any) {
	if m.wrong == "" {
		m.wrong = fmt.Sprintf(format, args...)
	}
}

// replicas and leaders count what each store has.
func (m *model) replicas() []int { return m.tally(func(*mShard, ident.PeerID) bool { return true }) }

func (m *model) leaders() []int {
	return m.tally(func(sh *mShard, p ident.PeerID) bool { return sh.Leader == p })
}

func (m *model) tally(counts func(*mShard, ident.PeerID) bool) []int {
	all := make([]int, len(m.stores))
	for _, sh := range m.shards {
		for _, p := range sh.Peers {
			if counts(sh, p.ID) {
				all[p.Store()-1]++
			}
		}
	}
	return all
}

func within(counts []int, spread int) bool { return slices.Max(counts)-slices.Min(counts) <= spread }
