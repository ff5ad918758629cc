package etcd

import (
	"bytes"
	"errors"
	"slices"

	"github.com/miruvor/miruvor/internal/level"
)

// maxCopiedBytes bounds the values that the puts of a Txn keep, and thus store again. Changing it needs a new feature level.
const maxCopiedBytes = 4 * MaxCommandBytes

// transact runs a Txn at once if it fits one step. The attempt writes nothing before it knows.
func (m *machine) transact(t *Txn) (Outcome, error) {
	if m.head.Divided {
		return m.survey(t)
	}
	m.beginStep()
	x := transaction{revision: m.nextRevision()}
	switch err := x.run(t); {
	case errors.Is(err, Unfinished):
		return m.survey(t)
	case err != nil:
		return Outcome{}, err
	}
	return x.out, x.commit()
}

type transaction struct {
	revision
	// ops are the operations of the chosen branches, in order and without the nested Txns themselves.
	ops []*Op
	// puts are the keys that have been put so far, for the deletions that follow.
	puts [][]byte
	// copiedBytes counts the values that puts have kept.
	copiedBytes int
	out         Outcome
	// survey is nil unless the Txn is divided.
	survey *survey
}

// run makes etcd's three passes: all comparisons, then the checks of the chosen operations, and then the operations. The
// first two see the keys as they were before the Txn.
func (x *transaction) run(t *Txn) error {
	if err := x.choose(t); err != nil {
		return err
	}
	for _, op := range x.ops {
		if err := x.check(op); err != nil {
			return err
		}
	}
	for _, op := range x.ops {
		if err := x.execute(op); err != nil {
			return err
		}
		if x.survey == nil && x.m.exceedsStep(len(x.changes)) {
			return Unfinished
		}
	}
	return nil
}

func (x *transaction) choose(t *Txn) (err error) {
	succeeded := true
	for i := 0; i < len(t.If) && succeeded; i++ {
		if succeeded, err = x.compare(&t.If[i]); err != nil {
			return err
		}
	}
	x.out.Branches = append(x.out.Branches, succeeded)
	ops := t.branch(succeeded)
	for i := range ops {
		if ops[i].Kind != Nested {
			x.ops = append(x.ops, &ops[i])
		} else if err := x.choose(ops[i].Txn); err != nil {
			return err
		}
	}
	return nil
}

func (x *transaction) compare(c *Compare) (bool, error) {
	switch {
	case x.survey != nil:
		return x.surveyCompare(c)
	case x.m.stepIsOver():
		return false, Unfinished
	case c.IsPoint():
		return x.compareKey(c)
	}
	var t tally
	next, err := x.compareRange(c, c.Span, &t)
	if err == nil && next != nil {
		err = Unfinished
	}
	return t.holds(c), err
}

// compareRange adds keys to the tally of a comparison. It returns the key at which the next step goes on, if one must.
func (x *transaction) compareRange(c *Compare, rest Span, t *tally) (next []byte, err error) {
	held := true
	var values []Entry // they cannot be read within the walk
	next, err = x.m.visitKeys(rest, func(_ []byte, e *Entry) (bool, error) {
		t.Keys++
		if c.Target == TargetValue {
			values = append(values, Entry{At: e.At, Size: e.Size})
			x.m.stepEnd -= e.Size // The value counts only when it is read, which is too late to end the walk.
			return true, x.m.spend(seekWork)
		}
		held = c.Holds(e, nil)
		return held, nil
	})
	for i := 0; i < len(values) && held && err == nil; i++ {
		held, err = x.compareValue(c, &values[i])
	}
	if t.Failed = !held; t.Failed {
		return nil, err
	}
	return next, err
}

func (x *transaction) compareKey(c *Compare) (bool, error) {
	x.m.stepEnd -= seekWork // MaxOps bounds these reads, so they count only towards the step.
	e, err := x.stored(c.Key)
	switch {
	case err != nil:
		return false, err
	case !e.Exists():
		return c.HoldsIfEmpty(), nil
	case c.Target == TargetValue:
		return x.compareValue(c, &e)
	}
	return c.Holds(&e, nil), nil
}

func (x *transaction) compareValue(c *Compare, e *Entry) (bool, error) {
	value, err := x.m.value(e)
	return c.Holds(e, value), err
}

func (x *transaction) check(op *Op) error {
	switch {
	case op.Kind == Put:
		return x.checkPut(op)
	case op.Kind != Get || op.Revision == 0:
		return nil
	case op.Revision > x.m.head.Revision:
		return FutureRevision
	case op.Revision < x.m.head.Floor:
		return Compacted
	case x.m.records.ColdStart() == 0:
		return nil
	}
	skips, err := x.m.skips()
	if skips.Lacks(op.Revision) {
		return Compacted
	}
	return err
}

func (x *transaction) checkPut(op *Op) error {
	if op.Lease == 0 && !op.IgnoreValue && !op.IgnoreLease {
		return nil
	}
	e, err := x.stored(op.Key)
	if err != nil {
		return err
	}
	lacksKey := (op.IgnoreValue || op.IgnoreLease) && !e.Exists()
	// The lease of an existing key exists, so an update need not read it.
	if op.Lease != 0 && op.Lease != e.Lease && (op.LeaseFirst || !lacksKey) {
		if _, err := x.lease(op.Lease); err != nil {
			return err
		}
	}
	if lacksKey {
		return KeyNotFound
	}
	return nil
}

func (x *transaction) execute(op *Op) error {
	switch op.Kind {
	case Put:
		return x.executePut(op)
	case Delete:
		before := x.deleted
		err := x.executeDelete(op.Span)
		x.out.Deleted = append(x.out.Deleted, uint32(x.deleted-before))
		return err
	default:
		return nil
	}
}

func (x *transaction) executePut(op *Op) error {
	was, own, err := x.present(op.Key)
	if err != nil {
		return err
	}
	if (op.IgnoreValue || op.IgnoreLease) && !was.Exists() { // an earlier operation has deleted it
		return KeyNotFound
	}
	if op.IgnoreValue {
		x.copiedBytes += was.Size
	}
	if x.copiedBytes > maxCopiedBytes && x.m.records.Level() >= level.EtcdCopies {
		return TooMuchCopied
	}
	value, lease := op.Value, op.Lease
	if op.IgnoreLease {
		lease = was.Lease
	}
	switch {
	case op.IgnoreValue && own != nil:
		value = own.Value
	case op.IgnoreValue:
		if value, err = x.m.value(&was); err != nil {
			return err
		}
	}
	if len(x.ops) > 1 {
		x.puts = append(x.puts, op.Key)
	}
	return x.put(op.Key, &was, value, lease)
}

func (x *transaction) executeDelete(s Span) error {
	if s.IsPoint() {
		was, _, err := x.present(s.Key)
		if err != nil || !was.Exists() {
			return err
		}
		return x.delete(s.Key, &was)
	}
	switch {
	case x.survey != nil:
		return x.surveyDelete(s)
	case x.m.stepIsOver():
		return Unfinished
	}
	found, err := x.existing(s)
	for i := 0; i < len(found) && err == nil; i++ {
		err = x.delete(found[i].key, &found[i].Entry)
	}
	return err
}

type foundKey struct {
	key []byte
	Entry
}

// existing returns the keys of a range as the earlier operations have left them, in order.
func (x *transaction) existing(s Span) ([]foundKey, error) {
	var found []foundKey
	keyBytes := 0
	next, err := x.m.visitKeys(s, func(key []byte, e *Entry) (bool, error) {
		if x.own(key) != nil {
			return true, nil
		}
		found = append(found, foundKey{bytes.Clone(key), *e})
		keyBytes += len(key)
		if len(found) > MaxKeys || keyBytes > MaxKeyBytes {
			return false, TooManyKeys
		}
		if x.m.exceedsStep(len(x.changes) + len(found)) {
			return false, Unfinished
		}
		return true, nil
	})
	if err == nil && next != nil {
		err = Unfinished
	}
	if err != nil {
		return nil, err
	}
	stored := len(found)
	for _, key := range x.puts {
		if s.Contains(key) && x.own(key).Exists() {
			found = append(found, foundKey{key, x.own(key).Entry})
		}
	}
	if len(found) > stored {
		slices.SortFunc(found, func(a, b foundKey) int { return bytes.Compare(a.key, b.key) })
		found = slices.CompactFunc(found, func(a, b foundKey) bool { return bytes.Equal(a.key, b.key) })
	}
	return found, x.m.spend(visitWork * len(x.puts))
}
