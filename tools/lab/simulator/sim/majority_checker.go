package sim

import (
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/request"
)

// This file checks that a response shows only what a majority has synced (R93). It judges by the batches and syncs of
// the simulated engines, and never by what the stores report.

// point is a place in a shard's history. Both numbers grow together.
type point struct{ index, sequence uint64 }

func (p point) compare(other point) int { return cmp.Compare(p.index, other.index) }

func earlier(a, b point) point { return point{min(a.index, b.index), min(a.sequence, b.sequence)} }

func later(a, b point) point { return point{max(a.index, b.index), max(a.sequence, b.sequence)} }

// syncedState is what a power failure leaves of a replica.
type syncedState struct {
	point
	generation uint32
	stage      command.MajoritySync
}

// electorate is a set of voters, whose syncs can settle the entries up to a point.
type electorate struct {
	voters []uint64
	upTo   point
}

// settling follows the rule through one generation of a shard.
type settling struct {
	// newest is the furthest point that any replica has applied, and stage the stage there.
	newest point
	stage  command.MajoritySync
	// on is where the stage last left Off. Responses that show nothing later may have been sent under the former rule.
	// ending is where it last became Ending.
	on, ending point
	// base is where the generation began.
	base point
	// settled never falls, because a later change of the voters takes nothing off a disk that is still needed (R23).
	settled point
}

// recoveredAt returns the state of a generation that begins at a point with the given stage.
func (s settling) recoveredAt(base point, stage command.MajoritySync) settling {
	return settling{newest: base, stage: stage, on: earlier(s.on, base), ending: earlier(s.ending, base), base: base, settled: earlier(s.settled, base)}
}

// noteStage follows the stage of the replica that is furthest ahead. A leader may stop waiting only once a recovery
// is sure to learn of that (R96).
func (x *Checker) noteStage(id ident.ShardID, state fsm.State) {
	s, at := &x.historyIn(id, state.Generation).settling, point{state.Applied.Index, state.Sequence}
	if at.index < s.newest.index {
		return
	}
	switch was := s.stage; {
	case state.MajoritySync == was:
	case was == command.MajorityOff:
		s.on = at
	case state.MajoritySync == command.MajorityEnding:
		s.ending = at
	case state.MajoritySync == command.MajorityOff && x.settled(id, state.Generation).index < s.ending.index:
		x.world.fail("shard %v stops waiting for a majority at %d, and no majority has synced the announcement at %d", id, at.index, s.ending.index)
	}
	s.newest, s.stage = at, state.MajoritySync
}

// settled returns the furthest point that some replica and a majority of its voters have had on their disks.
func (x *Checker) settled(id ident.ShardID, generation uint32) point {
	h := x.historyIn(id, generation)
	s := &h.settling
	onDisk := func(n *node) point {
		synced := n.reached(id).synced
		if synced.generation != generation {
			return earlier(synced.point, s.base)
		}
		return synced.point
	}
	for _, n := range x.world.nodes {
		p := n.reached(id)
		if p.generation != generation {
			continue
		}
		// A worker learns of new voters a moment after its applier, and counts the former ones until then.
		for _, e := range []electorate{{p.conf.Voters, onDisk(n)}, p.former} {
			var points []point
			for _, voter := range e.voters {
				points = append(points, onDisk(x.world.nodes[ident.PeerID(voter).Store()-1]))
			}
			if len(points) > 0 {
				slices.SortFunc(points, point.compare)
				s.settled = later(s.settled, earlier(points[(len(points)-1)/2], earlier(e.upTo, onDisk(n))))
			}
		}
	}
	return s.settled
}

// checkDurable checks a response at the moment when a store sends it. Of the point that it shows, either number may
// be zero. With wal.sync=always, the store must have synced that point (R14). While the shard's stage is not Off, a
// majority must have synced it too (R93).
func (x *Checker) checkDurable(n *node, id ident.ShardID, shown point, to any) {
	p := n.respondsFrom(id)
	if x.world.certain().WalSync == metapb.WalSync_WAL_SYNC_ALWAYS && shown.sequence > p.synced.sequence {
		x.world.fail("store %v shows sequence %d to %v, and has synced %d", n.id, shown.sequence, to, p.synced.sequence)
	}
	if p.generation == 0 {
		return
	}
	s := &x.historyIn(id, p.generation).settling
	if s.stage == command.MajorityOff {
		return
	}
	x.settledResponses++
	if safe := later(x.settled(id, p.generation), s.on); shown.index > safe.index || shown.sequence > safe.sequence {
		x.world.fail("store %v shows %+v of shard %v to %v, and a majority has synced only %+v", n.id, shown, id, to, s.settled)
	}
}

// shownTo returns the earliest point of the history that explains the response to a client's operation.
func (x *Checker) shownTo(o *operation) point {
	h := x.history(o.shard)
	if o.kind == scan {
		sequence, _ := x.findScan(o, h, x.scanned(o))
		return point{sequence: sequence}
	}
	s := o.observed()
	at := x.sequence(o.shard, s.version)
	for _, change := range h.key(o.key).changes {
		switch e := h.at(change); {
		case s.absent && o.floor > 0 && change >= o.floor && (e.deleted || x.mayHaveExpired(e)):
			return point{sequence: change}
		case s.effect && o.kind == remove && change > at:
			return point{sequence: change}
		}
	}
	return point{sequence: at}
}

// checkRouted applies [Checker.checkDurable] to a response for which the checker has no [operation]. The store had
// applied the log up to arrivedAt when the request came, so a write's entry lies beyond that.
func (x *Checker) checkRouted(n *node, call *kvpb.Request, r *kvpb.Response, arrivedAt uint64) {
	id := ident.ShardID(call.Target.Shard)
	if request.Stale(call) != nil || call.GetGet().GetUnconfirmed() || call.GetFetch().GetUnconfirmed() || call.GetScanPage().GetOthers() != nil {
		return
	}
	shown := point{index: max(call.GetPinPage().GetIndex(), call.GetPinGet().GetIndex()), sequence: x.sequence(id, newestVersion(r))}
	if request.NeedsSync(call) || r.GetTxn().GetApplied() || r.GetBatchWrite() != nil {
		shown.index = arrivedAt + 1
	}
	x.checkDurable(n, id, shown, request.Name(call))
}

// newestVersion returns the highest version of the records that a response shows.
func newestVersion(r *kvpb.Response) uint64 {
	newest := max(r.GetGet().GetVersion(), r.GetPut().GetVersion(), r.GetIncrement().GetVersion(), r.GetGeneric().GetVersion())
	for _, record := range r.GetScanPage().GetRecords() {
		newest = max(newest, record.Version)
	}
	for _, record := range r.GetFetch().GetRecords() {
		newest = max(newest, record.Version)
	}
	for _, a := range r.GetTxn().GetAnswers() {
		newest = max(newest, a.GetGet().GetVersion(), a.GetWrite().GetPut().GetVersion())
	}
	return newest
}
