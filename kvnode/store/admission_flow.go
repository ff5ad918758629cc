package store

import (
	"math"
	"math/bits"
	"slices"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/etcd"
)

// flow is the writes of one tenant to one shard that are expected to cost about the same. They enter the log in their order
// of arrival. The worker owns it.
type flow struct {
	flowID
	user *share
	// closed is set once the worker has dropped the flow. Writes that are still running then count nowhere.
	closed   bool
	usedTick uint64

	waiting []*Request
	// waitingBytes is the memory of the waiting writes.
	waitingBytes int64
	// listed and queued say that the flow is in workerAdmission.blocked and workerAdmission.turns.
	listed, queued bool

	// A write is running from its admission until the leader has applied it.
	running     int
	runningWork work.Units

	// measured is set once a write has been applied. surplus is what the latest one has cost beyond its size.
	measured bool
	surplus  work.Units
	// width bounds the running writes of an open-ended flow. It grows only while cheap writes wait, so a burst of
	// expensive ones finds it small.
	width int

	// bills holds the work that the leader has applied, and a majority has not, oldest first.
	bills []bill
	owed  work.Units
	// credit is the work that a majority has lately applied without delay.
	credit work.Units
}

type flowID struct {
	replica *replicaHandle
	tenant  work.Tenant
	class   writeClass
}

// bill is a flow's work in the entries up to a log index.
type bill struct {
	index, tick uint64
	work        work.Units
}

// share sums the running writes of a namespace, or of one of its users, over all shards of a worker.
type share struct {
	namespace *share // nil in a namespace's own share
	// members counts the flows of a user or the users of a namespace, and busyMembers those with running writes.
	members, busyMembers int
	runningWork          work.Units
	// turn is used by a namespace.
	turn turn
	// A user's debt is the work of open-ended turns for which it has yet to rest. The rest begins after workedTick.
	debt       work.Units
	workedTick uint64
}

// writeClass tells apart the writes of a tenant that must not wait for each other.
type writeClass struct {
	kind command.Kind
	// A write is open-ended if its size does not bound its cost. The class then has the op or the reach that makes it so.
	openEnded bool
	op        collection.Code
	reach     etcd.Reach
	// magnitude grows by one with each factor of eight in size.
	magnitude uint8
}

// classify returns a write's class, and its size: the work that the command itself shows.
func classify(c *command.Command) (class writeClass, size work.Units) {
	class.kind = c.Kind
	bytes, compared, etcdOps := c.Size(), 0, 0
	for op := range operations(c) {
		bytes += min(op.Offset(), command.MaxValue)
		switch op.Kind {
		case command.Collection, command.CollectionRead:
			if collection.IsOpenEnded(op.Value) {
				class.openEnded, class.op = true, collection.CodeOf(op.Value)
			}
		case command.Etcd:
			class.reach, etcdOps = etcd.ReachOf(op.Value)
			class.openEnded = class.reach != etcd.NamedKeys
		case command.DeleteRange, command.CompareRange, command.CompareCount:
			class.openEnded = true
		case command.Compare:
			compared++
		default:
		}
	}
	size = work.Request + work.Units(max(0, len(c.Writes)-1))*work.Key + loggedCopies*work.Bytes(bytes)
	size += work.Units(max(0, etcdOps-freeEtcdOps)) * etcdOpWork
	if c.Kind == command.TxnPiece { // All pieces have one class, so they keep their order. The last one runs the transaction.
		return writeClass{kind: c.Kind, openEnded: true}, size
	}
	class.openEnded = class.openEnded || compared >= manyComparisons
	class.magnitude = uint8(bits.Len64(uint64(size/work.Request)) / 3)
	return class, size
}

func (f *flow) expect(r *Request) work.Units { return r.ticket.size + f.surplus }

// isHeavy reports whether others would notice if the write were ahead of them.
func (f *flow) isHeavy(r *Request) bool {
	return f.expect(r) >= heavyWork() || (f.class.openEnded && !f.measured)
}

// fits reports whether the flow's namespace has room in the window, or else the flow in its own part of it. A shard that
// is stuck thus keeps no other flow out, and a namespace runs at most two windows and one write for each flow.
func (f *flow) fits(window work.Units) bool {
	namespace := f.user.namespace
	return f.running == 0 || namespace.runningWork < window || f.runningWork < window/work.Units(namespace.busyMembers*f.user.busyMembers)
}

// addRunning counts writes that begin, or with negative amounts those that end.
func (f *flow) addRunning(writes int, expected work.Units) {
	user, namespace := f.user, f.user.namespace
	change := min(f.running+writes, 1) - min(f.running, 1)
	namespace.busyMembers += min(user.busyMembers+change, 1) - min(user.busyMembers, 1)
	user.busyMembers += change
	f.running += writes
	f.runningWork += expected
	namespace.runningWork += expected
}

// learn expects the next writes to cost what this one has.
func (f *flow) learn(size, cost work.Units) {
	f.measured, f.surplus = true, max(0, cost-size)
	switch {
	case f.surplus >= heavyWork():
		f.width = 1
	case len(f.waiting) > 0:
		f.width = min(f.width+1, maxWidth)
	}
}

func (f *flow) addBill(index, tick uint64, cost work.Units) {
	f.owed += cost
	switch last := len(f.bills) - 1; {
	case last < 0:
		f.replica.admission.debtors++
	case f.bills[last].index == index:
		f.bills[last].work += cost
		return
	}
	f.bills = append(f.bills, bill{index, tick, cost})
}

// settleBills drops the bills of the entries up to an index.
func (f *flow) settleBills(applied, tick uint64) {
	n := 0
	for ; n < len(f.bills) && f.bills[n].index <= applied; n++ {
		f.owed -= f.bills[n].work
		if tick <= f.bills[n].tick+promptTicks {
			f.credit += f.bills[n].work
		}
	}
	if n > 0 && n == len(f.bills) {
		f.replica.admission.debtors--
	}
	f.bills = slices.Delete(f.bills, 0, n)
}

func (f *flow) addWaitingBytes(bytes int64) {
	f.waitingBytes += bytes
	f.replica.admission.waitingBytes += bytes
}

func (f *flow) takeFirst() *Request {
	r := f.waiting[0]
	f.waiting[0] = nil
	f.waiting = f.waiting[1:]
	f.addWaitingBytes(-r.bytes)
	return r
}

// flows holds the flows of one worker, and the shares of their tenants.
type flows struct {
	all        []*flow // in the order of creation, which keeps the simulator deterministic
	byID       map[flowID]*flow
	users      map[work.Tenant]*share
	namespaces map[uint32]*share
}

func newFlows() flows {
	return flows{byID: map[flowID]*flow{}, users: map[work.Tenant]*share{}, namespaces: map[uint32]*share{}}
}

// of creates the flow if it does not exist.
func (fs *flows) of(id flowID) *flow {
	latest := &id.replica.admission.latest
	if *latest != nil && (*latest).flowID == id {
		return *latest
	}
	f := fs.byID[id]
	if f == nil {
		f = &flow{flowID: id, user: fs.shareOf(id.tenant), width: 1}
		f.user.members++
		fs.byID[id] = f
		fs.all = append(fs.all, f)
	}
	*latest = f
	return f
}

func (fs *flows) shareOf(t work.Tenant) *share {
	if fs.namespaces[t.Namespace] == nil {
		fs.namespaces[t.Namespace] = &share{}
	}
	if fs.users[t] == nil {
		fs.users[t] = &share{namespace: fs.namespaces[t.Namespace]}
		fs.namespaces[t.Namespace].members++
	}
	return fs.users[t]
}

// drop closes the matching flows, which must have no waiting writes.
func (fs *flows) drop(matches func(*flow) bool) {
	fs.all = slices.DeleteFunc(fs.all, func(f *flow) bool {
		if matches(f) {
			fs.close(f)
		}
		return f.closed
	})
}

func (fs *flows) close(f *flow) {
	f.addRunning(-f.running, -f.runningWork)
	f.settleBills(math.MaxUint64, 0)
	f.closed, f.replica.admission.latest = true, nil
	delete(fs.byID, f.flowID)
	f.user.members--
	if f.user.members > 0 {
		return
	}
	delete(fs.users, f.tenant)
	f.user.namespace.members--
	if f.user.namespace.members == 0 {
		delete(fs.namespaces, f.tenant.Namespace)
	}
}
