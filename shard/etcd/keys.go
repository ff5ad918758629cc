package etcd

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
)

// Position identifies a change by its revision and its number within that revision, which counts from zero.
//
// A position also serves as the bound of a read, which sees exactly the changes before it. The zero value is no change.
type Position struct {
	Revision int64
	Sub      uint32
}

// After returns the bound of a read at a revision.
func After(revision int64) Position { return Position{Revision: revision + 1} }

// Next returns the first position after p.
func (p Position) Next() Position { return Position{p.Revision, p.Sub + 1} }

// Compare orders positions as their records are ordered.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Revision, q.Revision), cmp.Compare(p.Sub, q.Sub))
}

// Before reports whether a read with the bound q sees the change at p.
func (p Position) Before(q Position) bool { return p.Compare(q) < 0 }

func (p Position) String() string { return fmt.Sprintf("%d.%d", p.Revision, p.Sub) }

// Span is a set of keys in etcd's notation. An empty End means only Key, and an End of one zero byte means all keys
// from Key on. Otherwise End is the first key that is left out.
type Span struct{ Key, End []byte }

// IsPoint reports whether the span is written as a single key.
func (s Span) IsPoint() bool { return len(s.End) == 0 }

func (s Span) isOpen() bool { return len(s.End) == 1 && s.End[0] == 0 }

// Contains reports whether a key is in the span.
func (s Span) Contains(key []byte) bool {
	if s.IsPoint() {
		return bytes.Equal(key, s.Key)
	}
	return bytes.Compare(s.Key, key) <= 0 && (s.isOpen() || bytes.Compare(key, s.End) < 0)
}

// Prefix is the start of the keys of all records of one etcd ([keyspace.EtcdPrefix]). Its methods return the keys of
// records, in new memory. A pair of keys is a start and an exclusive end.
type Prefix []byte

// The byte after the prefix gives the kind of a record.
const (
	attachmentTag = 'a'
	deletedTag    = 'd'
	entryTag      = 'k'
	leaseTag      = 'l'
	operationsTag = 'o'
	progressTag   = 'p'
	changeTag     = 'r'
	skipsTag      = 's'
	timerTag      = 't'
	// headMark follows changeTag in the head's key, so that a scan of the changes ends with the head.
	headMark = 0xff

	positionBytes = 12
	leaseBytes    = 8
)

func (p Prefix) key(tag byte, room int) []byte {
	return append(append(make([]byte, 0, len(p)+1+room), p...), tag)
}

// All returns the bounds of all records.
func (p Prefix) All() (start, end []byte) { return slices.Clone(p), p.key(0xff, 0) }

// Head returns the key of the [Head], which is also the key of every command.
func (p Prefix) Head() []byte { return append(p.key(changeTag, 1), headMark) }

// Skips returns the key of the [Skips].
func (p Prefix) Skips() []byte { return p.key(skipsTag, 0) }

// Progress returns the key of the record that says how far the latest divided work has come.
func (p Prefix) Progress() []byte { return p.key(progressTag, 0) }

// Operations returns the key of the record with the operations that a divided Txn is writing.
func (p Prefix) Operations() []byte { return p.key(operationsTag, 0) }

// Entry returns the key of a key's [Entry]. A key that is too long to exist is cut, to a length at which it still cannot
// exist and keeps its order among those that can.
func (p Prefix) Entry(key []byte) []byte {
	key = key[:min(len(key), MaxKey+1)]
	return append(p.key(entryTag, len(key)), key...)
}

// Deleted is like [Prefix.Entry], for the entry of the key's latest deletion.
func (p Prefix) Deleted(key []byte) []byte {
	record := p.Entry(key)
	record[len(p)] = deletedTag
	return record
}

// retag converts a key or a bound from one kind of record to another.
func (p Prefix) retag(record []byte, from, to byte) []byte {
	record = slices.Clone(record)
	record[len(p)] += to - from
	return record
}

// Entries returns the bounds of the entries in a span. They are equal if the span is empty.
func (p Prefix) Entries(s Span) (start, end []byte) {
	start = p.Entry(s.Key)
	switch {
	case s.IsPoint():
		return start, append(slices.Clip(start), 0)
	case s.isOpen():
		return start, p.key(entryTag+1, 0)
	case bytes.Compare(s.End, s.Key) <= 0:
		return start, start
	}
	return start, p.Entry(s.End)
}

// KeyOfEntry is the inverse of [Prefix.Entry], for a record within [Prefix.Entries]. The result points into the argument.
func (p Prefix) KeyOfEntry(record []byte) []byte { return record[len(p)+1:] }

// Change returns the key of the [Change] at a position.
func (p Prefix) Change(at Position) []byte {
	key := binary.BigEndian.AppendUint64(p.key(changeTag, positionBytes), uint64(max(at.Revision, 0)))
	return binary.BigEndian.AppendUint32(key, at.Sub)
}

// Changes returns the bounds of the changes from a position on. The last record within them is the head.
func (p Prefix) Changes(from Position) (start, end []byte) {
	return p.Change(from), p.key(changeTag+1, 0)
}

// IsHead reports whether a record's key is that of the head.
func (p Prefix) IsHead(record []byte) bool {
	rest, ok := p.cut(record, changeTag)
	return ok && len(rest) == 1 && rest[0] == headMark
}

// PositionOf is the inverse of [Prefix.Change].
func (p Prefix) PositionOf(record []byte) (Position, bool) {
	rest, ok := p.cut(record, changeTag)
	if !ok || len(rest) != positionBytes || binary.BigEndian.Uint64(rest) > MaxRevision {
		return Position{}, false
	}
	return Position{int64(binary.BigEndian.Uint64(rest)), binary.BigEndian.Uint32(rest[8:])}, true
}

// Lease returns the key of a [Lease].
func (p Prefix) Lease(id int64) []byte { return p.ofLease(leaseTag, id, 0) }

// Leases returns the bounds of all leases. They are in the order of their IDs as unsigned numbers.
func (p Prefix) Leases() (start, end []byte) { return p.key(leaseTag, 0), p.key(leaseTag+1, 0) }

// LeaseOf is the inverse of [Prefix.Lease].
func (p Prefix) LeaseOf(record []byte) (id int64, ok bool) { return p.idOf(record, leaseTag) }

// Attachment returns the key of the record that attaches a key to a lease. Its value is [AttachmentValue].
func (p Prefix) Attachment(id int64, key []byte) []byte {
	return append(p.ofLease(attachmentTag, id, len(key)), key...)
}

// Attachments returns the bounds of a lease's attachments.
func (p Prefix) Attachments(id int64) (start, end []byte) {
	if id == -1 {
		return p.Attachment(id, nil), p.key(attachmentTag+1, 0)
	}
	return p.Attachment(id, nil), p.Attachment(id+1, nil)
}

// KeyOfAttachment returns the attached key, for a record within [Prefix.Attachments]. The result points into the argument.
func (p Prefix) KeyOfAttachment(record []byte) []byte {
	return record[min(len(record), len(p)+1+leaseBytes):]
}

// Timer returns the key of a lease's [Timer]. The timer of lease 0 compacts and trims the history.
func (p Prefix) Timer(id int64) []byte { return p.ofLease(timerTag, id, 0) }

func (p Prefix) ofLease(tag byte, id int64, room int) []byte {
	return binary.BigEndian.AppendUint64(p.key(tag, leaseBytes+room), uint64(id))
}

func (p Prefix) idOf(record []byte, tag byte) (int64, bool) {
	rest, ok := p.cut(record, tag)
	if !ok || len(rest) != leaseBytes {
		return 0, false
	}
	return int64(binary.BigEndian.Uint64(rest)), true
}

func (p Prefix) cut(record []byte, tag byte) (rest []byte, ok bool) {
	if len(record) <= len(p) || record[len(p)] != tag || !bytes.HasPrefix(record, p) {
		return nil, false
	}
	return record[len(p)+1:], true
}

// PrefixOf returns the prefix of any record of an etcd. The result points into the argument.
func PrefixOf(record []byte) (Prefix, bool) {
	prefix, _, ok := keyspace.CutEtcd(record)
	return slices.Clip(prefix), ok
}

// IsHead reports whether a key is that of the head of any etcd.
func IsHead(record []byte) bool {
	p, ok := PrefixOf(record)
	return ok && p.IsHead(record)
}

// IsTimer reports whether a key is that of a timer of any etcd. Such a record must be passed to [Reap] when it expires.
func IsTimer(record []byte) bool {
	p, ok := PrefixOf(record)
	if ok {
		_, ok = p.idOf(record, timerTag)
	}
	return ok
}
