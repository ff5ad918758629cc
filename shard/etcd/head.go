package etcd

// Head is the record that every change of an etcd rewrites. Its revisions keep this order (E5):
//
//	Trimmed ... Horizon ... Ripening ... Floor ... Revision
//	   to be trimmed    compacted but intact    history
//
// Clients may ask for revisions from Floor on. A read that has begun may finish as long as [Head.Holds] its bound.
type Head struct {
	// Revision is that of the latest change, jump or skip. A new etcd has revision 1.
	Revision int64
	// Floor is the revision of the latest compaction. As in etcd, it is -1 before the first.
	Floor int64
	// Horizon is the revision up to which trimming may go, and Trimmed is the next position that it visits.
	Horizon int64
	Trimmed Position
	// Ripening is the value that Floor had at RipeningMs. It becomes the horizon after the grace period. Both are zero
	// if Floor is not above Horizon.
	Ripening   int64
	RipeningMs uint64
	// HistoryMs is the age at which changes are compacted without a client's request.
	HistoryMs uint64

	Stamp Stamp
	// Era differs after each jump, and between namespaces that have had the same name. A position may hold another record
	// in another era. So it may after a return to snapshots, which keeps the era, so a cache needs more in its key (E13).
	Era uint64
	// Jumps counts the jumps and the skips.
	Jumps uint64
	// Ahead says that the latest jump or skip has gone beyond the clock (E4).
	Ahead bool
	// Divided says that a Txn or a revocation is under way in steps (E21). Changes may then lie above Revision.
	Divided bool

	// TimerMs is when the timer of lease 0 is due, or zero if it is not set.
	TimerMs uint64
	// StepWork is the budget of that timer's next step, or zero if the last step has left nothing to do (E8).
	StepWork uint64
	// NextRestart is the lowest lease, as an unsigned number, whose timer the latest jump has yet to restart, or zero.
	NextRestart uint64
}

// Stamp tells whether anything but the command has written the head, or whether writes may have been lost (E3).
type Stamp struct {
	// Version is the version of the head's own record.
	Version uint64
	// Recoveries is the shard's number of recoveries.
	Recoveries uint64
}

// NewHead returns the head of an empty etcd. Its stamp is wrong, so the first command jumps if an import stores it.
func NewHead(historyMs uint64) Head {
	return Head{Revision: 1, Floor: -1, Trimmed: After(0), HistoryMs: historyMs}
}

// Succeed makes a head that a restore or an import is about to store jump above the one that it replaces, whatever the
// clock says (E4).
func (h *Head) Succeed(former *Head) {
	h.Revision, h.Ahead = max(h.Revision, former.Revision), h.Ahead || former.Ahead
}

// Holds reports whether all records that a read with this bound needs were intact when the head was read. A reader calls
// it on a head that it has read after those records (E6). For the position of a change, it says whether the previous
// value still exists.
func (h *Head) Holds(bound Position) bool {
	return !bound.Before(After(h.Horizon)) && !After(h.Revision).Before(bound)
}

// HoldsEvents is like [Head.Holds], for a scan of all changes from a revision on.
func (h *Head) HoldsEvents(from int64) bool { return from >= h.Horizon }

// IsTrimming reports whether changes up to the horizon are waiting to be trimmed.
func (h *Head) IsTrimming() bool { return h.Trimmed.Before(After(h.Horizon)) }

// Encode returns the value of the head's record.
func (h *Head) Encode() []byte {
	e := newEncoder(79)
	e.uint(uint64(h.Revision))
	e.int(h.Floor)
	e.uint(uint64(h.Horizon))
	e.position(h.Trimmed)
	e.uint(uint64(h.Ripening))
	for _, n := range [...]uint64{h.RipeningMs, h.HistoryMs, h.Stamp.Version, h.Stamp.Recoveries, h.Era, h.Jumps, h.TimerMs, h.StepWork, h.NextRestart} {
		e.uint(n)
	}
	e.flags(h.Ahead, h.Divided)
	return e
}

// DecodeHead is the inverse of [Head.Encode].
func DecodeHead(b []byte) (Head, error) {
	d := newDecoder(b)
	h := Head{
		Revision: d.revision(), Floor: d.int(), Horizon: d.revision(), Trimmed: d.position(),
		Ripening: d.revision(), RipeningMs: d.uint(), HistoryMs: d.upTo(MaxHistoryMs),
		Stamp: Stamp{Version: d.uint(), Recoveries: d.uint()}, Era: d.uint(), Jumps: d.uint(),
		TimerMs: d.uint(), StepWork: d.upTo(maxStepWork), NextRestart: d.uint(),
	}
	d.flags(&h.Ahead, &h.Divided)
	d.require(h.Revision >= 1 && -1 <= h.Floor && h.Floor <= h.Revision && h.HistoryMs >= MinHistoryMs)
	d.require(max(h.Horizon, h.Ripening) <= max(h.Floor, 0) && !After(h.Horizon).Before(h.Trimmed))
	d.require(h.Ripening == 0 || h.Ripening > h.Horizon)
	return h, d.finish("the head")
}
