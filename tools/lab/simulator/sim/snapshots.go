package sim

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/snapshot"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/fsmtest"
	"github.com/miruvor/miruvor/shard/keys"
)

// carrier sends a store's snapshots over the simulated network, chunk by chunk. Only the transport is simulated: the
// real code reads, receives and installs each snapshot.
type carrier struct{ node *node }

const maxOutgoingSnapshots = 2

// Carry starts a simulated snapshot transfer. It returns false if the store is already sending too many snapshots. It
// implements store.Carrier.
func (c carrier) Carry(j *snapshot.Job) bool {
	n := c.node
	if n.sending == maxOutgoingSnapshots {
		return false
	}
	n.sending++
	w := n.world
	s := &snapshotStream{world: w, from: n, fromIncarnation: n.incarnation, to: w.nodes[j.To.Store()-1], job: j}
	s.next(s.open)
	return true
}

// snapshotStream is a snapshot in flight.
type snapshotStream struct {
	world                          *World
	from, to                       *node
	fromIncarnation, toIncarnation int
	job                            *snapshot.Job
	source                         *snapshot.Source
	// reception is the receiving store's end of the transfer. It is nil once the receiver has finished or aborted.
	reception snapshot.Reception
	reported  bool
}

var (
	errLost       = errors.New("the stream broke")
	errNoResponse = errors.New("no answer")
)

// Timeouts of a snapshot stream.
const (
	maxBreakDelay   = 50 * millisecond  // the longest time until a side notices a broken stream
	responseTimeout = 300 * millisecond // how long the sender waits for a response after the last chunk
)

func (s *snapshotStream) senderUp() bool {
	return s.from.up() && s.from.incarnation == s.fromIncarnation
}

func (s *snapshotStream) receiverUp() bool { return s.to.up() && s.to.incarnation == s.toIncarnation }

func (s *snapshotStream) connected() bool {
	cut := s.world.network.cut
	return !cut[link{s.from.id, s.to.id}] && !cut[link{s.to.id, s.from.id}]
}

// next schedules the next step of the snapshot transfer. While the network is faulty, it sometimes crashes the sender
// or the receiver first, and the transfer fails.
func (s *snapshotStream) next(step func()) {
	w := s.world
	w.after(w.between(50*microsecond, w.shape.chunkDelay), func() {
		if w.network.faulty && w.odds(0.01) {
			pick(w, s.from, s.to).crash()
		}
		if !s.senderUp() || (s.reception != nil && !s.receiverUp()) || !s.connected() {
			s.fail(errLost)
			return
		}
		step()
	})
}

func (s *snapshotStream) open() {
	var err error
	s.source, err = snapshot.Open(s.job.View, s.job.Header, s.world.shape.chunkBytes)
	if err != nil {
		s.fail(err)
		return
	}
	s.next(s.sendHeader)
}

func (s *snapshotStream) sendHeader() {
	defer s.crowd()()
	if !s.to.up() {
		s.fail(errLost)
		return
	}
	r, err := s.to.store.Receive(s.source.Header())
	if err != nil {
		s.fail(err)
		return
	}
	h := s.source.Header()
	s.world.tracef("store %v sends shard %v at %d to store %v", s.from.id, h.Shard, h.Message.Snapshot.Metadata.Index, s.to.id)
	s.reception, s.toIncarnation = r, s.to.incarnation
	s.next(s.chunk)
}

func (s *snapshotStream) chunk() {
	if s.world.snapshotsStall {
		s.world.after(10*millisecond, func() { s.next(s.chunk) })
		return
	}
	defer s.crowd()()
	c, err := s.source.Next()
	if errors.Is(err, io.EOF) || s.cutShort() {
		s.finish()
		return
	}
	if err == nil && s.cutShort() {
		c, err = s.source.Next() // simulate a lost chunk, which the receiver must detect
		if errors.Is(err, io.EOF) {
			s.finish()
			return
		}
	}
	if err == nil {
		s.damage(c)
		err = s.reception.Take(c)
	}
	if err != nil {
		s.fail(err)
		return
	}
	s.next(s.chunk)
}

// cutShort reports whether the simulator should drop a part of the snapshot stream now. That happens at random while
// the network is faulty.
func (s *snapshotStream) cutShort() bool { return s.world.network.faulty && s.world.odds(0.01) }

// damage sometimes flips a random bit of a snapshot chunk while the network is faulty.
func (s *snapshotStream) damage(c *peerpb.SnapshotChunk) {
	if w := s.world; w.network.faulty && len(c.Pairs) > 0 && w.odds(0.005) {
		c.Pairs[w.rng.IntN(len(c.Pairs))] ^= 1 << w.rng.IntN(8)
	}
}

// finish tells the receiver that the snapshot is complete, so that it installs the snapshot. The receiver's response
// to the sender may be lost.
func (s *snapshotStream) finish() {
	r, w := s.reception, s.world
	s.reception = nil
	s.to.kick()
	err := r.Finish(func(installed bool) {
		if !installed {
			w.after(w.between(50*microsecond, w.shape.latency), func() { s.report(errNoResponse) })
			return
		}
		w.after(w.between(50*microsecond, w.shape.latency), func() {
			if s.connected() {
				s.report(nil)
			}
		})
	})
	if err != nil {
		s.fail(err)
		return
	}
	w.staged++
	s.to.kick()
	w.after(responseTimeout, func() { s.report(errNoResponse) })
}

// fail aborts the stream. Each side notices after its own delay.
func (s *snapshotStream) fail(err error) {
	w := s.world
	if r := s.reception; r != nil {
		s.reception = nil
		w.after(w.between(0, maxBreakDelay), func() {
			if s.receiverUp() {
				r.Abort()
			}
		})
	}
	w.after(w.between(0, maxBreakDelay), func() { s.report(err) })
}

// report tells the sender's store how the snapshot ended. Further calls do nothing.
func (s *snapshotStream) report(err error) {
	if s.reported {
		return
	}
	s.reported = true
	if s.source != nil {
		s.source.Close()
	}
	if err != nil {
		s.world.failedSnapshots++
	}
	if s.senderUp() {
		s.from.sending--
		s.job.End(err)
		s.from.kick()
	}
}

// replicaPrefix is the key prefix of the metadata records that a store keeps, one for each of its replicas.
var replicaPrefix = []byte("replica/")

// If the given write stores a row, recordRow adds it to b.rows. When the batch commits, the simulator learns from
// b.rows how the store's replicas have changed.
func (b *tappedBatch) recordRow(key, value []byte) {
	if !bytes.HasPrefix(key, replicaPrefix) {
		return
	}
	row := &localpb.Replica{}
	if err := proto.Unmarshal(value, row); err == nil {
		b.rows = append(b.rows, row)
	}
}

// recordDeletedRow inspects a deleted key. If the key held the metadata record of a replica, it adds that replica's
// shard to b.deletedRows.
func (b *tappedBatch) recordDeletedRow(key []byte) {
	if bytes.HasPrefix(key, replicaPrefix) {
		b.deletedRows = append(b.deletedRows, ident.ShardID(binary.BigEndian.Uint64(key[len(replicaPrefix):])))
	}
}

// checkInstalled checks an installed snapshot: it must be complete and no older than the state it
// replaces.
func (n *node) checkInstalled(row *localpb.Replica) {
	w, id := n.world, ident.ShardID(row.Shard.Id)
	if n.spaces[row.Space] != nil {
		return // The space is not new, so only the replica's metadata has changed, and no snapshot was installed.
	}
	space := engine.Space(row.Space)
	state, conf, err := n.load(space)
	if err != nil {
		w.fail("store %v installs an incomplete snapshot of shard %v: %v", n.id, id, err)
		return
	}
	was := n.reached(id)
	if state.Applied.Index < was.index && state.Generation <= was.generation {
		w.fail("store %v goes from %d of shard %v back to %d", n.id, was.index, id, state.Applied.Index)
		return
	}
	w.checker.checkContents(n, id, space, state)
	p := &progress{shard: id, sequence: state.Sequence, index: state.Applied.Index, generation: state.Generation, installed: state.Applied.Index}
	p.stage = state.MajoritySync
	if state.Generation > was.generation {
		p.since = state.Applied.Index
	}
	n.track(row.Space, p)
	w.membership.applied(n, p, conf, state.Applied.Index)
	w.installed++
	w.mark('N', uint64(n.id), uint64(id), state.Applied.Index)
	w.tracef("store %v switches shard %v to %d of term %d, sequence %d", n.id, id, state.Applied.Index, state.Applied.Term, state.Sequence)
	w.checker.checkState(n, id, state)
	w.checker.checkChild(n, id, p, row.Space)
}

// checkContents checks that a space holds exactly the keys and values that result from the shard's history up to
// state.Sequence.
func (x *Checker) checkContents(n *node, id ident.ShardID, space engine.Space, state fsm.State) {
	h := x.historyIn(id, state.Generation)
	if state.Sequence > uint64(len(h.effects)) {
		x.world.fail("store %v installs shard %v at sequence %d, and its history ends at %d", n.id, id, state.Sequence, len(h.effects))
		return
	}
	want := map[string]effect{}
	for _, e := range h.effects[:state.Sequence] {
		if delete(want, e.key); !e.deleted && !e.foreign {
			want[e.key] = e
		}
	}
	view, err := n.engine.View(space)
	if err != nil {
		x.world.fail("store %v cannot read what it installs: %v", n.id, err)
		return
	}
	defer view.Release()
	if err := fsmtest.CheckCounters(view); err != nil {
		x.world.fail("store %v, shard %v at sequence %d: %v", n.id, id, state.Sequence, err)
	}
	if x.world.collections != nil {
		defer x.world.collections.checkNodes(n, id, view, h.effects[:state.Sequence])
	}
	it, err := view.Iterate(keys.DataBounds(nil, nil))
	if err != nil {
		x.world.fail("store %v cannot read what it installs: %v", n.id, err)
		return
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		key := string(keys.UserKey(it.Key()))
		r, err := keys.ParseRecord(it.Value())
		if e, known := want[key]; err != nil || !known || e.prunedTo(string(r.Value)).value != string(r.Value) {
			x.world.fail("store %v installs shard %v at sequence %d with key %q as %q, and the history has %q there: %v",
				n.id, id, state.Sequence, key, r.Value, e.value, err)
			return
		}
		delete(want, key)
	}
	for key := range want {
		x.world.fail("store %v installs shard %v at sequence %d without key %q", n.id, id, state.Sequence, key)
		return
	}
}

// leftBehind makes a follower need a snapshot, by keeping it down or cut off until the leader has truncated its log.
// It then injects a fault while the follower catches up.
func leftBehind(w *World) {
	leader, followers := w.roles()
	if leader == nil {
		return
	}
	away := followers[0]
	w.focusClients()
	switch w.rng.IntN(3) {
	case 0:
		away.crash()
	case 1:
		w.network.isolate(away.id)
	default:
		if w.canLoseLog(away) {
			away.machineCrash()
		}
	}
	w.advance(w.between(200*millisecond, 600*millisecond))
	w.network.heal()
	away.start()
	w.disturbSnapshot(leader, away)
	w.advance(w.between(50*millisecond, 300*millisecond))
	w.spreadClients()
}

// disturbSnapshot crashes a store at a random step of a snapshot.
func (w *World) disturbSnapshot(leader, away *node) {
	const soon = 400 * millisecond
	staged, installed := w.staged, w.installed
	switch w.rng.IntN(5) {
	case 0: // crash the receiver while the snapshot is being sent
		w.advance(w.between(10*millisecond, 250*millisecond))
		away.crash()
	case 1:
		w.advance(w.between(10*millisecond, 250*millisecond))
		leader.crash()
	case 2: // crash the receiver after Raft has accepted the snapshot, but before it is installed
		away.stall(applierLoop, soon)
		w.until(soon, func() bool { return w.staged > staged })
		w.advance(w.between(0, 20*millisecond))
		away.crash()
	case 3: // crash the receiver right after it has installed the snapshot
		w.until(soon, func() bool { return w.installed > installed })
		w.advance(w.between(0, 4*millisecond))
		away.crash()
	case 4:
		w.until(soon, func() bool { return w.installed > installed })
		w.advance(w.between(0, 4*millisecond))
		if away.up() && w.canLoseLog(away) {
			away.machineCrash()
		}
	}
	w.advance(w.between(10*millisecond, 200*millisecond))
	away.start()
	leader.start()
}

// snapshotUnderLoad sends a slow snapshot while all clients write. The follower must still
// catch up, so the leader has to retain the new entries.
func snapshotUnderLoad(w *World) {
	leader, followers := w.roles()
	if leader == nil {
		return
	}
	away := followers[0]
	w.focusClients()
	w.network.isolate(away.id)
	w.awaitWrites(200, second)
	chunkBytes, chunkDelay := w.shape.chunkBytes, w.shape.chunkDelay
	w.shape.chunkBytes, w.shape.chunkDelay = 16, 250*millisecond
	w.network.heal()
	h, before := w.checker.history(targetShard), w.installed
	// The snapshots of the other shards are as slow, and this one may have to wait for them all.
	limit := Time(w.shape.shards) * 5 * second
	if !w.until(limit, func() bool { return uint64(len(h.effects)) <= away.reached(targetShard).sequence+10 }) {
		w.fail("store %v does not catch up with shard %v while it is written to: it is at %d of %d, after %d snapshots",
			away.id, targetShard, away.reached(targetShard).sequence, len(h.effects), w.installed-before)
	}
	w.shape.chunkBytes, w.shape.chunkDelay = chunkBytes, chunkDelay
	w.spreadClients()
}
