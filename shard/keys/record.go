package keys

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/shard/collection"
)

// Record is what is stored under a user key at one version. For a collection, this record is called the head (C1). A
// small collection fits into its head, and a large one has further records.
type Record struct {
	// Value is the key's string, or its encoded collection. A large collection is stored as a tree, and Value then
	// holds only the root.
	Value   []byte
	Version uint64
	// Expiry is when the record expires, in ms since 1970 by the shard's clock. Zero means never.
	Expiry uint64
	// TTL is the duration in ms from which Expiry was computed. It is zero if the expiry was given as a time, or was
	// set below past.TimeJumps.
	TTL uint64
	// Collection is the collection's ID. A large collection is spread over several records, whose engine keys contain
	// this ID.
	Collection uint64
	Type       collection.Type
	// IsLease marks a string whose owner renews it. It does not expire by itself, but lives until a Reap removes it (E12).
	// Extensions counts the Reaps that have extended it instead, since the last renewal.
	IsLease    bool
	Extensions uint8
}

const (
	// stringFormat marks the record of a string. The layout is: u8 format, u64 version, uvarint expiry, value.
	stringFormat = 1
	// headFormat marks the record of a collection. The layout is: u8 format, u64 version, uvarint expiry, u8 type,
	// u64 collection ID, body.
	headFormat = 2
	// withTTL is added to either format if the uvarint TTL follows the expiry.
	withTTL = 2
	// withLease is added to any of these formats if the record is a lease. The u8 of its extensions follows the TTL.
	withLease = 4
)

// IsHead reports whether the record is the head of a collection or of a chunked string, and so holds no value. It is
// false for nil.
func (r *Record) IsHead() bool { return r != nil && r.Type != collection.String }

// Expired reports whether the record has expired at the given shard time.
func (r *Record) Expired(now uint64) bool { return r.Expiry != 0 && r.Expiry <= now && !r.IsLease }

// ExpiresBetween reports whether the record, or the first field of its hash, expires after fromMs and by toMs. The
// record may be nil.
func (r *Record) ExpiresBetween(fromMs, toMs uint64) bool {
	if r == nil || r.Expired(fromMs) {
		return false
	}
	return r.Expired(toMs) || (r.HasExpiredFields(toMs) && !r.HasExpiredFields(fromMs))
}

// StartMs returns the shard's time at which the TTL was set, or zero if that is unknown.
func (r *Record) StartMs() uint64 {
	if r.TTL == 0 {
		return 0
	}
	return r.Expiry - r.TTL
}

// HasExpiredFields reports whether the record is a hash with expired fields that must be removed (C29). It reports
// false if the whole key has expired.
func (r *Record) HasExpiredFields(now uint64) bool {
	return r.Type == collection.Hash && !r.Expired(now) && r.Due() != 0 && r.Due() <= now
}

// NeedsPrune reports whether the record is a live sorted set that is due for [collection.ZPrune] (C31). A step
// that lies further ahead than any pause was planned in a wrong time (R86), and is due too.
func (r *Record) NeedsPrune(now uint64) bool {
	if r.Type != collection.SortedSet || r.Expired(now) {
		return false
	}
	at := collection.NextPrune(r.Value)
	return at != 0 && (at <= now || at > now+collection.MaxLeadMs)
}

// Due returns when the record next needs a Reap, or 0 for never. That is its expiry, unless a field of its hash expires
// sooner, or its sorted set is to be pruned sooner.
func (r *Record) Due() uint64 {
	var first uint64
	switch r.Type {
	case collection.Hash:
		first = collection.FirstFieldExpiry(r.Value)
	case collection.SortedSet:
		first = collection.NextPrune(r.Value)
	default:
	}
	if first != 0 && !r.Expired(first) {
		return first
	}
	return r.Expiry
}

// AppendRecord encodes a record.
func AppendRecord(b []byte, r Record) []byte {
	start := len(b)
	b = append(b, stringFormat)
	b = binary.LittleEndian.AppendUint64(b, r.Version)
	b = binary.AppendUvarint(b, r.Expiry)
	if r.TTL != 0 {
		b[start] += withTTL
		b = binary.AppendUvarint(b, r.TTL)
	}
	if r.IsLease {
		b[start] += withLease
		b = append(b, r.Extensions)
	}
	if r.IsHead() {
		b[start] += headFormat - stringFormat
		b = binary.LittleEndian.AppendUint64(append(b, byte(r.Type)), r.Collection)
	}
	return append(b, r.Value...)
}

// ParseRecord decodes a record; its value points into b.
func ParseRecord(b []byte) (Record, error) {
	if err := CheckFormat(b, headFormat+withTTL+withLease); err != nil {
		return Record{}, fmt.Errorf("record: %w", err)
	}
	if len(b) < 10 {
		return Record{}, fmt.Errorf("record: %d bytes are too few", len(b))
	}
	expiry, n := binary.Uvarint(b[9:])
	if n <= 0 {
		return Record{}, errors.New("record: no expiry")
	}
	r := Record{Version: binary.LittleEndian.Uint64(b[1:]), Expiry: expiry, Value: b[9+n:]}
	format := b[0]
	r.IsLease = format > withLease
	if r.IsLease {
		format -= withLease
	}
	if format > headFormat {
		format -= withTTL
		r.TTL, n = binary.Uvarint(r.Value)
		if r.TTL == 0 {
			return Record{}, errors.New("record: no TTL")
		}
		r.Value = r.Value[n:]
	}
	if r.IsLease {
		if r.Expiry == 0 || len(r.Value) == 0 {
			return Record{}, errors.New("record: a lease without a deadline or a count of extensions")
		}
		r.Extensions, r.Value = r.Value[0], r.Value[1:]
	}
	if format == stringFormat {
		return r, nil
	}
	rest := r.Value
	if len(rest) < 1+8 || collection.Type(rest[0]) == collection.String {
		return Record{}, errors.New("record: a head without a type or an ID")
	}
	r.Type, r.Collection = collection.Type(rest[0]), binary.LittleEndian.Uint64(rest[1:])
	r.Value = rest[1+8:]
	if r.IsChunked() && r.Len() == 0 {
		return Record{}, errors.New("record: the head of a string has no length")
	}
	return r, nil
}

// ErrNewerFormat marks data that a later release of Miruvor wrote. Such data is not corrupt.
var ErrNewerFormat = errors.New("written in a format of a later version; start that version again")

// CheckFormat checks the format byte with which a stored value begins.
func CheckFormat(b []byte, known byte) error {
	switch {
	case len(b) == 0:
		return errors.New("it is empty")
	case b[0] > known:
		return fmt.Errorf("format %d: %w", b[0], ErrNewerFormat)
	case b[0] == 0:
		return errors.New("format 0")
	}
	return nil
}
