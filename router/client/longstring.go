package client

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// maxStringBytes is the length of the longest string, which has 2^32 bits.
const maxStringBytes = 512 << 20

// isLongString reports whether a get was refused because its value is too long for one response.
func isLongString(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.WrongType && e.Reason == kvpb.Reason_REASON_TOO_LARGE
}

// getLongString reads a key that has just held a long string, and may hold anything by now.
func (c *Client) getLongString(ctx context.Context, key []byte, o readOptions) (Record, bool, error) {
	deadline := c.deadlineOf(ctx)
	from := Source{StaleBy: time.Duration(o.stale.GetMaxAgeMs()) * time.Millisecond}
	for attempt := 0; ; attempt++ {
		record, err := c.readLongString(ctx, key, from)
		if !errors.Is(err, ErrChanged) || !backOff(ctx, attempt, deadline) {
			return record, err == nil, err
		}
		if record, found, err := c.get(ctx, key, o); !isLongString(err) {
			return record, found, err
		}
	}
}

// readLongString joins the pieces of one version of a long string. It fails with [ErrChanged] if the key is written
// meanwhile, or no longer holds a long string.
func (c *Client) readLongString(ctx context.Context, key []byte, from Source) (Record, error) {
	record := Record{Key: key}
	for p, err := range c.Dump(ctx, key, from) {
		if errors.Is(err, ErrChanged) || errors.Is(err, ErrWrongType) || (err == nil && p.Type != TypeBitmap) {
			break
		}
		if err != nil {
			return Record{}, err
		}
		if record.Value, err = patch(record.Value, p.Elements); err != nil {
			return Record{}, err
		}
		if p.Last {
			record.Version, record.Expiry = p.Version, p.Expiry
			return record, nil
		}
	}
	return Record{}, failure(ErrChanged, kvpb.Reason_REASON_BUSY,
		"the long string %.64q is being written: read it from a snapshot, or allow more time", key)
}

// patch copies elements of a long string into its value. Each is an offset and the bytes from there on. The offset of
// the first is the string's length, so the value is nil until then.
func patch(value []byte, elements []Element) ([]byte, error) {
	for _, e := range elements {
		if len(e) != 2 {
			return nil, malformedPiece()
		}
		offset, err := strconv.Atoi(string(e[0]))
		if err != nil || offset < 0 || offset > maxStringBytes {
			return nil, malformedPiece()
		}
		if value == nil {
			value = make([]byte, offset)
		}
		if offset+len(e[1]) > len(value) {
			return nil, malformedPiece()
		}
		copy(value[offset:], e[1])
	}
	return value, nil
}

func malformedPiece() error {
	return failure(nil, kvpb.Reason_REASON_FAULT, "the router has sent a malformed piece of a long string")
}

// noValue returns the error for a record of a scan or watch whose nil value would pass for an empty string.
func noValue(r Record) *Error {
	holds, read := "a "+r.Type.String(), "GetCollection"
	if r.Type == TypeBitmap {
		holds, read = "a string of over 4 MiB", "Get"
	}
	e := failure(nil, kvpb.Reason_REASON_INVALID_ARGUMENT,
		"the key %.64q holds %s, which a scan or watch does not carry: set WithTypes, check each record's Type, and read it with %s",
		r.Key, holds, read)
	e.WrongType = true
	return e
}
