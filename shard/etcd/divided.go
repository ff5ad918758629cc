package etcd

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"math"

	"github.com/miruvor/miruvor/internal/level"
)

// A Txn or a revocation that needs more than one step is divided, so that the entries of the shard's other tenants pass
// in between (E21). It has two phases, and [Head.Divided] is set during both:
//
//  1. The survey only reads (divided_survey.go). Its sender repeats the command until it gets the outcome. A revocation
//     needs none, because its lease knows the number of its keys.
//  2. The writes cannot be refused any more (divided_writes.go). They lie above the head's revision, where no reader sees
//     them, until the last step raises that. The sender takes the steps with the empty command, and otherwise the timer
//     of lease 0 does.
//
// Meanwhile no other command changes a key. The steps between the first and the last leave the head alone. So they wake
// no watch, and a stamp that is wrong stays wrong until the work has ended and the etcd can jump.

// phase is a part of divided work. The numbers are stored.
type phase uint8

const (
	resting phase = iota
	surveying
	writing
	phases
)

// progress is the `p` record. It outlives its work, to give the commands that have waited their turn (E23).
type progress struct {
	Phase phase
	// SinceMs is when the work began. While resting, it is when the work ended, and RestMs is the length of the rest.
	SinceMs, RestMs uint64
	// From is the key at which the present range goes on. It is nil at the start of a range.
	From []byte
	// LeaseWaits says that an expired lease has met this work or its rest, and has the next turn (E23).
	LeaseWaits bool
	// Incomplete is the latest revision whose writes damage has ended. Later work keeps it, for the sender to find (E22).
	Incomplete int64

	// Digest identifies the Txn of a survey. Tallies are its results so far, and the last is incomplete if From is set.
	Digest  [sha256.Size]byte
	Tallies []tally

	// Next is the position of the next change. Lease is the one that is being revoked. If it is zero, the `o` record has the
	// operations of a Txn, and Op is the index of the present one.
	Next  Position
	Lease int64
	Op    int
}

func (p *progress) encode() []byte {
	e := newEncoder(80 + len(p.From) + 8*len(p.Tallies))
	e.uint(uint64(p.Phase))
	e.uint(p.SinceMs)
	e.uint(p.RestMs)
	e.bytes(p.From)
	e.flags(p.LeaseWaits)
	e.uint(uint64(p.Incomplete))
	switch p.Phase {
	case surveying:
		e = append(e, p.Digest[:]...)
		e.count(len(p.Tallies))
		for _, t := range p.Tallies {
			e.count(t.Keys)
			e.count(t.KeyBytes)
			e.count(t.Work)
			e.flags(t.Failed)
		}
	case writing:
		e.position(p.Next)
		e.int(p.Lease)
		e.count(p.Op)
	default:
	}
	return e
}

func decodeProgress(b []byte) (progress, error) {
	d := newDecoder(b)
	p := progress{Phase: phase(d.upTo(uint64(phases - 1))), SinceMs: d.uint(), RestMs: d.upTo(maxRestMs), From: d.bytes()}
	d.flags(&p.LeaseWaits)
	p.Incomplete = d.revision()
	switch p.Phase {
	case surveying:
		copy(p.Digest[:], d.take(sha256.Size))
		p.Tallies = make([]tally, d.count(MaxOps))
		for i := range p.Tallies {
			t := &p.Tallies[i]
			t.Keys, t.KeyBytes, t.Work = int(d.upTo(maxWork)), int(d.upTo(maxWork)), int(d.upTo(maxWork))
			d.flags(&t.Failed)
		}
		d.require(p.From == nil || len(p.Tallies) > 0)
	case writing:
		p.Next, p.Lease, p.Op = d.position(), d.int(), int(d.upTo(MaxOps))
	default:
	}
	if err := d.finish("the progress"); err != nil {
		return progress{}, err
	}
	return p, nil
}

// CheckComplete returns an error if damage may have ended the divided writes of a revision. It needs the value of the `p`
// record, read after those writes. The record names only the latest such revision, so earlier ones are in doubt too.
func CheckComplete(record []byte, revision int64) error {
	p, err := decodeProgress(record)
	if err != nil || p.Incomplete >= revision {
		return Damaged
	}
	return nil
}

// progress returns the zero value for a record that is missing or damaged. If the head awaits another phase, the next
// step ends the work.
func (m *machine) progress() (progress, error) {
	r, found, err := m.records.Get(m.prefix.Progress())
	if err != nil || !found {
		return progress{}, err
	}
	p, _ := decodeProgress(r.Value)
	return p, nil
}

func (m *machine) divides() bool { return m.records.Level() >= level.DividedEtcds }

// beginStep allows further reads for one step.
func (m *machine) beginStep() {
	m.stepEnd = math.MaxInt
	if m.divides() {
		m.stepEnd = m.work + stepWork.Get()
	}
}

func (m *machine) stepIsOver() bool { return m.work >= m.stepEnd }

// exceedsStep reports whether so many changes must be divided.
func (m *machine) exceedsStep(changes int) bool { return changes > stepChanges.Get() && m.divides() }

// beginDivided returns the progress of new work, or [Busy] during the rest after the last.
func (m *machine) beginDivided(first phase) (progress, error) {
	last, err := m.progress()
	restMs := last.RestMs
	if last.LeaseWaits && !m.isTimer {
		restMs += leaseTurnMs
	}
	if err == nil && remainingMs(last.SinceMs, restMs, m.nowMs) > 0 {
		err = Busy
	}
	return progress{Phase: first, SinceMs: m.nowMs, Incomplete: last.Incomplete}, err
}

// postpone sets the timer of an expired lease again, and reserves the turn after the present work for it.
func (m *machine) postpone(id int64, t Timer) error {
	p, err := m.progress()
	if err == nil && !p.LeaseWaits {
		p.LeaseWaits = true
		err = m.records.Put(m.prefix.Progress(), p.encode())
	}
	if err != nil {
		return err
	}
	return m.setTimer(id, postponeMs, t)
}

// suspend ends a step that has left work. The timer of lease 0 takes over unless another step comes first.
func (m *machine) suspend(p *progress) error {
	m.head.Divided, m.head.TimerMs = true, 0
	if err := m.records.Put(m.prefix.Progress(), p.encode()); err != nil {
		return err
	}
	if m.isTimer {
		return m.setTimer(0, 1, Timer{})
	}
	return m.setTimer(0, takeoverMs, Timer{})
}

// advance takes the next step of divided writes. It drops a survey, which only its sender can continue.
func (m *machine) advance() error {
	p, err := m.progress()
	switch {
	case err != nil:
		return err
	case p.Phase == writing:
		return m.resumeWrites(&p)
	case p.Phase == resting:
		return m.endDamaged(&p)
	}
	return m.endDivided(&p)
}

// advanceWrites is like advance, and leaves a survey alone. It reports whether further steps must follow.
func (m *machine) advanceWrites() (pending bool, err error) {
	if !m.head.Divided || m.records.ReadOnly() {
		return false, nil
	}
	if p, err := m.progress(); err != nil || p.Phase == surveying {
		return false, err
	}
	err = m.advance()
	return m.head.Divided, err
}

// conclude takes a step for a caller that does not report damage. The work has then ended.
func (m *machine) conclude() error {
	if err := m.advance(); !errors.Is(err, Damaged) {
		return err
	}
	return nil
}

// advanceIfOverdue lets any timer stand in for that of lease 0, which may be behind thousands of others. That happens at
// most once in an entry, because the step sets that timer again.
func (m *machine) advanceIfOverdue() (stepped bool, err error) {
	timer, _, err := m.records.Get(m.prefix.Timer(0))
	if err != nil || timer.ExpiryMs > m.nowMs {
		return false, err
	}
	return true, m.conclude()
}

// endDamaged ends the work with the changes so far. The step may not be the sender's, so the progress keeps the failure.
func (m *machine) endDamaged(p *progress) error {
	p.Incomplete = m.head.Revision + 1
	return cmp.Or(m.endDivided(p), error(Damaged))
}

// endDivided makes the changes visible, if there are any. It also takes a step of the history, whose timer it has borrowed.
func (m *machine) endDivided(p *progress) error {
	_, changed, err := m.records.Get(m.prefix.Change(After(m.head.Revision)))
	if err != nil {
		return err
	}
	if changed {
		m.head.Revision++
	}
	m.head.Divided = false
	restMs := min((m.nowMs-min(p.SinceMs, m.nowMs))/restPart, maxRestMs)
	rest := progress{SinceMs: m.nowMs, RestMs: restMs, LeaseWaits: p.LeaseWaits, Incomplete: p.Incomplete}
	if err := m.records.Put(m.prefix.Progress(), rest.encode()); err != nil {
		return err
	}
	if err := m.records.Delete(m.prefix.Operations()); err != nil {
		return err
	}
	_, err = m.step()
	return err
}

// admit refuses a command that divided work must not meet. A Txn finds that out in its survey.
func (m *machine) admit(c *Command) error {
	if !m.head.Divided {
		return nil
	}
	switch c.Kind {
	case Revoke, Compact, SetHistory:
		return Busy
	case Renew:
		p, err := m.progress()
		if err == nil && p.Lease == c.Lease {
			return LeaseNotFound
		}
		return err
	default:
		return nil
	}
}
