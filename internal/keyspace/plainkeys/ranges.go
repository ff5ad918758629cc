package plainkeys

import (
	"bytes"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// ScanFunc scans the requested range of stored keys, and passes each page of results to the callback.
type ScanFunc func(r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error

// Scan serves a scan request whose keys lack the database's prefix. It calls the given ScanFunc with prefixed keys,
// and removes the prefix from the results. It may modify the request.
func (k *Keyspace) Scan(r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error, scan ScanFunc) error {
	if k == nil {
		return scan(r, send)
	}
	if parts, divided := k.Divide(r.Prefix, r.Start, r.End); divided {
		return ScanParts(parts, r, send, scan)
	}
	r.Prefix, r.Start, r.End = k.fullBounds(r.Prefix, r.Start, r.End)
	err := scan(r, func(m *kvpb.ScanResponse) error {
		for _, record := range m.Records {
			record.Key = k.PlainKey(record.Key)
		}
		return send(m)
	})
	// Remove the database's prefix from the message of a wrong-type error, which quotes the key as it is stored.
	if d := kvpb.DetailOf(err); d.GetWrongType() {
		d.Message = strings.Replace(d.Message, `"`+string(k.prefix), `"`, 1)
	}
	return err
}

// DeleteFunc runs a range deletion.
type DeleteFunc func(r *kvpb.DeleteRangeRequest, report func(*kvpb.DeleteRangeResponse) error) error

// DeleteRange deletes a range of keys in the client's database. It adds the database's key prefix to the range's
// bounds, and passes the request to the given DeleteFunc. The other callback receives progress reports. DeleteRange
// may modify the request.
func (k *Keyspace) DeleteRange(r *kvpb.DeleteRangeRequest, report func(*kvpb.DeleteRangeResponse) error, remove DeleteFunc) error {
	if k == nil {
		return remove(r, report)
	}
	if parts, divided := k.Divide(r.Prefix, r.Start, r.End); divided {
		return deleteParts(parts, r, report, remove)
	}
	r.Prefix, r.Start, r.End = k.fullBounds(r.Prefix, r.Start, r.End)
	return remove(r, report)
}

// fullRanges converts the bounds of a transaction's ranges, whose records have full keys already. A range that has
// the keys of other databases between its own becomes several.
func (k *Keyspace) fullRanges(compares []*kvpb.Compare) (full []*kvpb.Compare) {
	for _, c := range compares {
		full = append(full, c)
		r := c.GetRange()
		if r == nil {
			continue
		}
		parts, divided := k.Divide(r.Prefix, r.Start, r.End)
		if !divided {
			r.Prefix, r.Start, r.End = k.fullBounds(r.Prefix, r.Start, r.End)
			continue
		}
		if len(parts) == 0 {
			parts = []keyspace.Range{{Start: []byte{0}, End: []byte{0}}}
		}
		// The first part keeps the records that lie in no part, so that validation refuses them.
		r.Prefix, r.Start, r.End = nil, parts[0].Start, parts[0].End
		for _, part := range parts[1:] {
			other := &kvpb.RangeCondition{Start: part.Start, End: part.End}
			r.Records = slices.DeleteFunc(r.Records, func(record *kvpb.KeyVersion) bool {
				moves := part.Contains(record.Key)
				if moves {
					other.Records = append(other.Records, record)
				}
				return moves
			})
			full = append(full, &kvpb.Compare{Range: other})
		}
	}
	return full
}

// fullBounds converts a client's key range to stored keys, by prepending k.prefix. A missing bound becomes the start
// or end of the database.
//
// A valid range uses either the argument "prefix", or "start" and "end". If a client sets both forms, the result has
// both too, so that validation later refuses it.
func (k *Keyspace) fullBounds(prefix, start, end []byte) (fullPrefix, fullStart, fullEnd []byte) {
	switch {
	case len(prefix) > 0:
		return k.prefixed(prefix), start, end
	case len(start)+len(end) == 0:
		return k.prefix, nil, nil
	case len(end) == 0:
		return nil, k.prefixed(start), kvpb.PrefixEnd(k.prefix)
	}
	return nil, slices.Concat(k.prefix, start), k.prefixed(end)
}

// PlainRange removes the database's prefix from the bounds of a range that lies within the database.
func (k *Keyspace) PlainRange(start, end []byte) (plainStart, plainEnd []byte) {
	if k != nil && bytes.Equal(end, kvpb.PrefixEnd(k.prefix)) {
		end = nil
	}
	return k.PlainKey(start), k.PlainKey(end)
}

// Divide splits a key range into parts that leave out the keys of other databases. Only database 0 of the root
// namespace needs this. It has no key prefix, so the keys of other databases lie between its own. Divide returns
// false if there is nothing to leave out.
//
// A scan or deletion handles the parts one after another. To be able to resume, it puts the index of the current part
// in front of its page token.
func (k *Keyspace) Divide(prefix, start, end []byte) (parts []keyspace.Range, divided bool) {
	if k == nil || !k.hidesReserved || (len(prefix) > 0 && len(start)+len(end) > 0) {
		return nil, false
	}
	whole := keyspace.Range{Start: start, End: end}
	if len(prefix) > 0 {
		whole = keyspace.Range{Start: prefix, End: kvpb.PrefixEnd(prefix)}
	}
	if len(whole.Within(keyspace.ReservedRanges())) == 0 {
		return nil, false
	}
	return whole.Within(keyspace.Keyspace{}.Ranges()), true
}

// ScanParts runs one scan over several ascending ranges of stored keys, in place of the request's own. It may reorder them.
func ScanParts(parts []keyspace.Range, r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error, scan ScanFunc) error {
	if r.Reverse {
		slices.Reverse(parts)
	}
	first, token, err := splitToken(r.PageToken, len(parts))
	if err != nil {
		return err
	}
	var sent uint64
	var lastToken []byte
	for i := first; i < len(parts); i++ {
		part := proto.CloneOf(r)
		part.Prefix, part.Start, part.End, part.PageToken = nil, parts[i].Start, parts[i].End, token
		if r.Limit > 0 {
			part.Limit -= sent
		}
		err := scan(part, func(m *kvpb.ScanResponse) error {
			sent += uint64(len(m.Records))
			m.NextPageToken = joinToken(i, m.NextPageToken, len(parts))
			lastToken = m.NextPageToken
			return send(m)
		})
		if err != nil || (r.Limit > 0 && sent >= r.Limit) {
			return err
		}
		token = nil
	}
	// The scan is complete. If the last response carried a page token, the client still expects more, so send an
	// empty response without a token.
	if len(lastToken) > 0 {
		return send(&kvpb.ScanResponse{})
	}
	return nil
}

func deleteParts(parts []keyspace.Range, r *kvpb.DeleteRangeRequest, report func(*kvpb.DeleteRangeResponse) error, remove DeleteFunc) error {
	first, token, err := splitToken(r.PageToken, len(parts))
	if err != nil {
		return err
	}
	if len(parts) == 0 {
		return report(&kvpb.DeleteRangeResponse{})
	}
	var deleted uint64
	for i := first; i < len(parts); i++ {
		part := proto.CloneOf(r)
		part.Prefix, part.Start, part.End, part.PageToken = nil, parts[i].Start, parts[i].End, token
		if part.Session.GetClient() != 0 {
			// Give each part of the range its own session, by changing the client ID. Each part numbers its writes
			// from 1. In a shared session, stores would mistake a later part's writes for retries of an earlier
			// part's.
			part.Session.Client += uint64(i)
		}
		before := deleted
		err := remove(part, func(m *kvpb.DeleteRangeResponse) error {
			deleted = before + m.Deleted
			return report(&kvpb.DeleteRangeResponse{Deleted: deleted, NextPageToken: joinToken(i, m.NextPageToken, len(parts))})
		})
		if err != nil {
			return err
		}
		token = nil
	}
	return nil
}

func splitToken(token []byte, parts int) (part int, partToken []byte, err error) {
	switch {
	case len(token) == 0:
		return 0, nil, nil
	case int(token[0]) >= parts:
		return 0, nil, kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "the page token belongs to another range, or is damaged")
	}
	return int(token[0]), token[1:], nil
}

// joinToken builds the page token for a key range that is processed in several parts. The token is one byte with the
// current part's index, followed by partToken, the position within that part.
//
// An empty partToken means that the part is finished. The result is then the next part's index, or nil after the last
// part.
func joinToken(part int, partToken []byte, parts int) []byte {
	switch {
	case len(partToken) > 0:
		return append([]byte{byte(part)}, partToken...)
	case part+1 < parts:
		return []byte{byte(part + 1)}
	}
	return nil
}
