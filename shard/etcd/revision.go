package etcd

import (
	"bytes"
	"slices"
)

// revision collects the changes of a Txn or revocation. It writes nothing before commit, which cannot be refused (E2).
type revision struct {
	m *machine
	// first is the position of the first change. Only a step of divided writes begins within a revision.
	first   Position
	changes []pendingChange
	// index has the latest change of each key in changes[:indexed]. Only a lookup extends it, so one write builds none.
	index   map[string]int
	indexed int
	// leases holds the leases that the changes refer to, in a fixed order. leaseIndex finds them.
	leases     []pendingLease
	leaseIndex map[int64]int

	deleted, deletedBytes int
	// lastKey and last are the latest result of stored. An update compares, checks and puts the same key.
	lastKey []byte
	last    Entry
}

type pendingChange struct {
	Change
	formerLease int64
}

type pendingLease struct {
	id             int64
	latest, stored Lease
}

func (m *machine) nextRevision() revision { return revision{m: m, first: After(m.head.Revision)} }

// stored returns a key's `k` record from before this revision, or the zero entry.
func (r *revision) stored(key []byte) (Entry, error) {
	if !bytes.Equal(key, r.lastKey) {
		e, err := r.m.entry(key)
		if err != nil {
			return Entry{}, err
		}
		r.lastKey, r.last = key, e
	}
	return r.last, nil
}

// own returns a key's latest change in this revision, or nil.
func (r *revision) own(key []byte) *Change {
	if r.index == nil && len(r.changes) > 0 {
		r.index = map[string]int{}
	}
	for ; r.indexed < len(r.changes); r.indexed++ {
		r.index[string(r.changes[r.indexed].Key)] = r.indexed
	}
	if i, ok := r.index[string(key)]; ok {
		return &r.changes[i].Change
	}
	return nil
}

// latest returns a key's entry after the changes so far, and the result of own.
func (r *revision) latest(key []byte) (Entry, *Change, error) {
	if c := r.own(key); c != nil {
		return c.Entry, c, nil
	}
	e, err := r.stored(key)
	return e, nil, err
}

// lease returns a lease after the changes so far. The pointer is valid until the next call.
func (r *revision) lease(id int64) (*Lease, error) {
	i, ok := r.leaseIndex[id]
	if !ok {
		l, err := r.m.lease(id)
		if err != nil {
			return nil, err
		}
		if r.leaseIndex == nil {
			r.leaseIndex = map[int64]int{}
		}
		i = len(r.leases)
		r.leases, r.leaseIndex[id] = append(r.leases, pendingLease{id, l, l}), i
	}
	return &r.leases[i].latest, nil
}

func (r *revision) put(key []byte, was *Entry, value []byte, lease int64) error {
	if was.At == (Position{}) {
		deletion, err := r.m.deletion(key)
		if err != nil {
			return err
		}
		was = &deletion
	}
	e := was.successor(r.position())
	e.Create, e.Version, e.Lease, e.Size = e.At.Revision, was.Version+1, lease, len(value)
	if was.Exists() {
		e.Create = was.Create
	}
	return r.add(key, was, &e, value)
}

func (r *revision) delete(key []byte, was *Entry) error {
	if err := r.checkDeleted(1, len(key)); err != nil {
		return err
	}
	r.deleted++
	r.deletedBytes += len(key)
	e := was.successor(r.position())
	return r.add(key, was, &e, nil)
}

// checkDeleted refuses to delete so many further keys.
func (r *revision) checkDeleted(keys, keyBytes int) error {
	if r.deleted+keys > MaxKeys || r.deletedBytes+keyBytes > MaxKeyBytes {
		return TooManyKeys
	}
	return nil
}

func (r *revision) position() Position {
	return Position{r.first.Revision, r.first.Sub + uint32(len(r.changes))}
}

func (r *revision) add(key []byte, was, e *Entry, value []byte) error {
	c := Change{Entry: *e, TimeMs: r.m.nowMs, PreviousSize: was.Size, Key: key, Value: value}
	r.changes = append(r.changes, pendingChange{c, was.Lease})
	if was.Lease == e.Lease {
		return nil
	}
	if err := r.count(was.Lease, -1, key); err != nil {
		return err
	}
	return r.count(e.Lease, +1, key)
}

// count adds a key to the size of a lease, or subtracts it.
func (r *revision) count(id int64, sign int, key []byte) error {
	if id == 0 {
		return nil
	}
	l, err := r.lease(id)
	if err != nil {
		return err
	}
	l.Keys += sign
	l.KeyBytes += sign * len(key)
	switch {
	case l.Keys < 0 || l.KeyBytes < 0:
		return Damaged
	case l.Keys > MaxKeys || l.KeyBytes > MaxKeyBytes:
		return LeaseFull
	}
	return nil
}

// forget keeps commit from writing a lease that is being revoked.
func (r *revision) forget(id int64) {
	r.leases = slices.DeleteFunc(r.leases, func(l pendingLease) bool { return l.id == id })
	r.leaseIndex = nil
}

// commit writes the changes. Without any, the revision is not taken.
func (r *revision) commit() error {
	if len(r.changes) == 0 {
		return nil
	}
	if err := r.store(); err != nil {
		return err
	}
	work := 0
	for i := range r.changes {
		work += r.changes[i].work()
	}
	r.m.head.Revision++
	return r.m.noteChanges(work)
}

// store writes the changes, and leaves the head alone.
func (r *revision) store() error {
	for i := range r.changes {
		if err := r.write(&r.changes[i]); err != nil {
			return err
		}
	}
	for _, l := range r.leases {
		if l.latest == l.stored {
			continue
		}
		if err := r.m.records.Put(r.m.prefix.Lease(l.id), l.latest.Encode()); err != nil {
			return err
		}
	}
	return nil
}

func (r *revision) write(c *pendingChange) error {
	records, prefix := r.m.records, r.m.prefix
	if err := records.Insert(prefix.Change(c.At), c.Encode()); err != nil {
		return err
	}
	if err := r.m.storeEntry(&c.Change); err != nil || c.Lease == c.formerLease {
		return err
	}
	if c.formerLease != 0 {
		if err := records.Delete(prefix.Attachment(c.formerLease, c.Key)); err != nil {
			return err
		}
	}
	if c.Lease == 0 {
		return nil
	}
	return records.Insert(prefix.Attachment(c.Lease, c.Key), AttachmentValue())
}
