package sim

import (
	"maps"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/shard/write"
)

// EtcdSeeds is the first of the seeds whose runs have an etcd. It lies above SplitSeeds, so shards split in them.
const EtcdSeeds = 1 << 51

const (
	etcdNamespace, neighbourNamespace = "etcd", "neighbour"

	etcdClients = 2
	// Of every etcdScripts seeds, two begin with a script that causes recoveries.
	etcdScripts = 5
	// etcdFaultDuration outlasts a lease and the history, so that timers fire among the faults.
	etcdFaultDuration = 3 * second
	// maxGates keeps the versions that a lost generation has reached far below those of the next one, which
	// Checker.sequence needs. A gate raises them to the next but one multiple of gateVersions.
	maxGates     = 6
	gateVersions = 1 << 20
)

// etcdWorkload is one etcd in targetShard, beside the ordinary keys. Its clients send every kind of command, and read the
// head with plain gets. An administrator closes and opens gates, on its namespace and on another one.
//
// The ordinary checker sees the records as keys, and so compares replicas, snapshots, scans and watches. It also judges
// the loss of an answered command, by the version of the head. etcd_checker.go has the rules that are special to an etcd.
type etcdWorkload struct {
	*World
	prefix etcd.Prefix

	// These fields are what the clients have learned from outcomes.
	created   bool
	revision  int64
	seen      etcd.Seen
	modified  map[string]int64
	leases    []int64
	gateEpoch uint64
	// steps are the commands that continue divided work.
	steps []*etcd.Command
	// attempts has the latest operation that repeats a Txn, by the number in its value.
	attempts map[int]int

	// highest is the highest revision that any generation has had.
	highest int64
	// renewed says for each lease when its latest answered grant or renewal began.
	renewed map[int64]Time
	counts  EtcdCounts
}

// EtcdCounts show how much a run has done with its etcd.
type EtcdCounts struct{ Revisions, Jumps, ExpiredLeases, Trimmed, Gates, Divided int }

func (c *EtcdCounts) add(o EtcdCounts) {
	c.Revisions += o.Revisions
	c.Jumps += o.Jumps
	c.ExpiredLeases += o.ExpiredLeases
	c.Trimmed += o.Trimmed
	c.Gates += o.Gates
	c.Divided += o.Divided
}

func isEtcdKey(key string) bool { return strings.HasPrefix(key, "{__ns:"+etcdNamespace+"__}e") }

func newEtcdWorkload(w *World) *etcdWorkload {
	return &etcdWorkload{
		World: w, prefix: keyspace.EtcdPrefix(etcdNamespace), modified: map[string]int64{}, attempts: map[int]int{}, renewed: map[int64]Time{},
	}
}

func (s *shape) drawEtcd(w *World) {
	s.clients, s.faultDuration = 1+etcdClients, etcdFaultDuration
	s.chunkBytes, s.copyStepBytes = max(s.chunkBytes, 4<<10), max(s.copyStepBytes, 2<<10) // an etcd has many records
	s.quorumLoss = s.quorumLoss || w.seed%etcdScripts < 2
	if w.seed%etcdScripts == 1 {
		s.disk, s.sync = false, store.SyncNever
	}
	// A jump goes to the clock from 2026 on, and by a distance before.
	if w.seed%3 > 0 {
		w.clockOffset = 100_000_000 * second
	}
}

// addTo puts gates and recoveries before a scenario with splits. The workload may be nil.
func (x *etcdWorkload) addTo(p scenario) scenario {
	if x == nil {
		return p
	}
	splits := p.act
	p.name, p.act = "an etcd and "+p.name, func(w *World) {
		w.after(w.between(100*millisecond, second), x.nextGate)
		w.until(settleTimeout, func() bool { return x.highest > 10 })
		switch w.seed % etcdScripts {
		case 0:
			majorityLogLoss(w)
		case 1:
			x.loseJumps()
		}
		splits(w)
	}
	return p
}

// loseJumps cuts the power of all stores again right after each jump. The next jump then starts from the same head.
func (x *etcdWorkload) loseJumps() {
	x.pd.loss.enable()
	for range 3 {
		jumps := x.counts.Jumps
		for _, n := range x.nodes {
			n.crash()
			n.losePower(0)
		}
		for _, n := range x.nodes {
			n.start()
		}
		x.until(2*second, func() bool { return x.counts.Jumps > jumps })
		x.advance(x.between(0, 50*millisecond))
	}
}

// draw returns the next operation of a client.
func (x *etcdWorkload) draw() *operation {
	c := &etcd.Command{}
	switch n := x.rng.IntN(20); {
	case !x.created:
		c = &etcd.Command{Kind: etcd.Create, HistoryMs: etcd.MinHistoryMs}
	case len(x.steps) > 0:
		c, x.steps = new(*x.steps[0]), x.steps[1:]
	case n < 2:
		return &operation{shard: targetShard, key: string(x.prefix.Head()), kind: get}
	case n < 3 && x.requestsJumps() && x.odds(0.1):
		c = &etcd.Command{Kind: etcd.Jump}
	case n < 3: // the empty command
	case n < 4:
		c = &etcd.Command{Kind: etcd.Compact, Revision: max(1, x.revision-int64(x.rng.IntN(20)))}
	case n < 5 || len(x.leases) == 0:
		c = &etcd.Command{Kind: etcd.Grant, Lease: int64(x.nextNumber()), TTL: etcd.MinTTL}
	case n < 7:
		c = &etcd.Command{Kind: pick(x.World, etcd.Renew, etcd.Renew, etcd.Renew, etcd.Revoke), Lease: pick(x.World, x.leases...)}
	default:
		c = &etcd.Command{Kind: etcd.Transact, Txn: x.drawTxn()}
	}
	if c.Kind == etcd.Transact {
		x.attempts[putNumber(string(c.Txn.Then[0].Value))] = x.nextNumber()
	}
	c.Seen = x.seen
	return x.operationOf(c)
}

// requestsJumps picks seeds with a right clock, because only that is above a requested jump that is lost (E4).
func (x *etcdWorkload) requestsJumps() bool { return x.seed%3 == 1 }

func (x *etcdWorkload) nextNumber() int { return len(x.checker.operations) + 1 }

func (x *etcdWorkload) operationOf(c *etcd.Command) *operation {
	head := x.prefix.Head()
	return &operation{shard: targetShard, key: string(head), kind: put, etcd: c, built: write.Etcd(head, c.Encode(), 1)}
}

// drawTxn returns a Txn that begins with a put. Its value names the operation.
func (x *etcdWorkload) drawTxn() (t etcd.Txn) {
	key := pick(x.World, "a", "b", "c", "x1", "x2")
	op := etcd.Op{Kind: etcd.Put, Span: etcd.Span{Key: []byte(key)}, Value: []byte((&operation{number: x.nextNumber()}).value())}
	if x.odds(0.2) {
		op.Lease = pick(x.World, x.leases...)
	}
	if x.odds(0.1) { // No client writes this key again, so only the end of its lease removes it.
		op.Key, op.Lease = op.Value, pick(x.World, x.leases...)
	}
	t.Then = []etcd.Op{op}
	if x.odds(0.3) {
		t.If = []etcd.Compare{{Span: op.Span, Target: etcd.TargetMod, Number: x.modified[string(op.Key)]}}
	}
	if len(t.If) > 0 && x.odds(0.3) { // This one always holds, and takes several steps.
		t.If = append(t.If, etcd.Compare{Span: etcd.Span{Key: []byte("a"), End: []byte("z")}, Relation: etcd.Greater, Number: -1})
	}
	if key < "x" && x.odds(0.3) {
		t.Then = append(t.Then, etcd.Op{Kind: etcd.Delete, Span: etcd.Span{Key: []byte("x"), End: []byte("y")}})
	}
	return t
}

// learn tells the clients an outcome.
func (x *etcdWorkload) learn(c *etcd.Command, out *etcd.Outcome) {
	x.created, x.revision = out.Refusal != etcd.NoHead, out.Revision
	if out.Pending && x.odds(0.98) { // Otherwise another command or the timer must take over.
		x.steps = append(x.steps, &etcd.Command{})
	}
	switch {
	case out.Refusal == etcd.Unfinished:
		x.steps = append(x.steps, c)
	case out.Refusal == etcd.LeaseNotFound && c.Kind != etcd.Transact:
		x.leases = slices.DeleteFunc(x.leases, func(id int64) bool { return id == c.Lease })
	case out.Refusal != 0:
	case c.Kind == etcd.Grant: // The clients abandon the oldest lease, which then expires.
		x.leases = append(x.leases[max(0, len(x.leases)-2):], c.Lease)
		x.after(etcd.MinTTL*second+x.between(-10*millisecond, 10*millisecond), func() { x.renewLate(c.Lease) })
	case hasPut(c, out):
		x.modified[string(c.Txn.Then[0].Key)] = revisionOf(out)
	}
}

// revisionOf returns the revision of a command's changes.
func revisionOf(out *etcd.Outcome) int64 {
	if out.Pending {
		return out.Revision + 1
	}
	return out.Revision
}

// renewLate races a renewal against the Reap of the lease's timer.
func (x *etcdWorkload) renewLate(lease int64) {
	if leader := x.leader(x.home()); leader != nil && !x.pd.settling {
		c := newClient(x.World, 1003)
		c.pinnedStore = leader.id
		c.do(x.operationOf(&etcd.Command{Kind: etcd.Renew, Lease: lease}), func(*operation) {})
	}
}

func hasPut(c *etcd.Command, out *etcd.Outcome) bool {
	return c.Kind == etcd.Transact && out.Refusal == 0 && out.Branches[0]
}

// nextGate closes a gate for a moment.
func (x *etcdWorkload) nextGate() {
	if x.pd.settling || x.gateEpoch >= 2*maxGates {
		return
	}
	namespace := pick(x.World, neighbourNamespace, neighbourNamespace, etcdNamespace)
	x.setGate(namespace, kvpb.GateKind_GATE_KIND_CLOSED, func(*operation) {
		x.after(x.between(0, 100*millisecond), func() {
			x.setGate(namespace, kvpb.GateKind_GATE_KIND_OPEN, func(*operation) { x.after(x.between(0, second), x.nextGate) })
		})
	})
}

// setGate goes to the shard of the etcd, whichever namespace it names. Closing a gate raises the shard's versions.
func (x *etcdWorkload) setGate(namespace string, kind kvpb.GateKind, then func(*operation)) {
	x.gateEpoch++
	r := &kvpb.SetGateRequest{Gate: &kvpb.Gate{Prefix: keyspace.Namespace{Name: namespace}.Prefix(), Kind: kind, Epoch: x.gateEpoch, NamespaceId: 1}}
	if kind == kvpb.GateKind_GATE_KIND_CLOSED {
		id := x.home()
		base := slices.Max(append(slices.Collect(maps.Keys(x.checker.versionBases[id])), uint64(x.pd.generation(id))<<48))
		r.VersionFloor = ((base+uint64(len(x.checker.history(id).effects)))/gateVersions + 2) * gateVersions
	}
	o := &operation{shard: targetShard, key: string(x.prefix.Head()), kind: get, patient: true}
	o.built = &kvpb.Request{Call: &kvpb.Request_SetGate{SetGate: r}}
	newClient(x.World, 1001).do(o, then)
}

// settle follows the last fault. Without further commands, all leases must end and all history must be trimmed.
func (x *etcdWorkload) settle() {
	x.advance(deadline + attemptTimeout) // The last gate of nextGate has arrived by then.
	x.mustAnswer(func(then func(*operation)) { x.setGate(etcdNamespace, kvpb.GateKind_GATE_KIND_OPEN, then) })
	x.mustAnswer(func(then func(*operation)) {
		newClient(x.World, 1002).do(x.operationOf(&etcd.Command{Kind: etcd.Create, HistoryMs: etcd.MinHistoryMs}), then)
	})
	const limit = 80 * second // A lease gets 10 s after a gate, and after each of up to six interruptions.
	if !x.poll(limit, func() bool { return x.leftover() == "" }) {
		x.fail("the etcd still has the record %q, %v after the last fault", x.leftover(), limit)
	}
}

func (x *etcdWorkload) mustAnswer(send func(then func(*operation))) {
	done := false
	var try func()
	try = func() {
		send(func(o *operation) {
			if done = o.outcome == answered; !done {
				try()
			}
		})
	}
	try()
	if !x.until(recoveryTimeout, func() bool { return done }) {
		x.fail("the shard of the etcd does not answer within %v after the last fault", recoveryTimeout)
	}
}
