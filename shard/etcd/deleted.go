package etcd

import (
	"errors"

	"github.com/miruvor/miruvor/internal/level"
)

// From level 16 on, a deletion removes the key's `k` record, and stores its entry in a `d` record (E17). So a walk over
// the `k` records costs what a range holds. A key's latest entry is its `k` record, or without one its `d` record.
//
// A put leaves the `d` record alone, until trimming reaches that deletion. A reader without a snapshot relies on that: if
// it reads `k` first and `d` then, it finds an entry however the key changes in between.
//
// Deletions from before level 16 stay in their `k` records, until a put or trimming removes them.

func (m *machine) separatesDeleted() bool { return m.records.Level() >= level.DeletedEntries }

// deletion returns the entry of a key's latest deletion, or the zero entry.
func (m *machine) deletion(key []byte) (Entry, error) {
	if !m.separatesDeleted() {
		return Entry{}, nil
	}
	e, err := m.entryIn(m.prefix.Deleted(key))
	if e.Exists() {
		return Entry{}, Damaged
	}
	return e, err
}

// storeEntry makes a change the latest of its key.
func (m *machine) storeEntry(c *Change) error {
	record := m.prefix.Entry(c.Key)
	switch {
	case c.Previous == Position{}:
		return m.records.Insert(record, c.Entry.Encode())
	case c.Exists() || !m.separatesDeleted():
		return m.records.Put(record, c.Entry.Encode())
	}
	if err := m.records.Put(m.prefix.Deleted(c.Key), c.Entry.Encode()); err != nil {
		return err
	}
	return m.records.Delete(record)
}

// trimEntry removes the entry of a deletion, unless a later change has replaced it.
func (m *machine) trimEntry(c *Change) error {
	records := [][]byte{m.prefix.Entry(c.Key)}
	if m.separatesDeleted() {
		records = append(records, m.prefix.Deleted(c.Key))
	}
	for _, record := range records {
		latest, err := m.entryIn(record)
		switch {
		case errors.Is(err, ErrDamaged):
		case err != nil:
			return err
		case latest.At == c.At:
			return m.records.Delete(record)
		}
	}
	return nil
}
