package rest

import (
	"encoding/json"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
)

// JSON has no byte strings, so keys and values have two forms. Valid UTF-8 is written as text, in a field such as
// "key". All other data is written in base64, in a field such as "key_base64".
//
// 64-bit numbers are written as strings, because many parsers would round them.

// record is the JSON form of a key with its value, version and expiry. Exactly one of Key and KeyBase64 is set, and
// at most one of Value and ValueBase64.
type record struct {
	Key         *string `json:"key,omitempty"`
	KeyBase64   []byte  `json:"key_base64,omitempty"`
	Value       *string `json:"value,omitempty"`
	ValueBase64 []byte  `json:"value_base64,omitempty"`
	// ValueOmitted is true if the response had no room for the value.
	ValueOmitted bool      `json:"value_omitted,omitempty"`
	Version      number    `json:"version"`
	Expires      timestamp `json:"expires,omitempty"`
	// Type and Event are set only if the key holds a collection, and the value fields are then absent. Type is the
	// collection's type, such as "hash". Event appears only in a watch, and names the change, such as "hset".
	Type  string `json:"type,omitempty"`
	Event string `json:"event,omitempty"`
	// EndsCommit appears only in a watch of whole commits.
	EndsCommit bool `json:"ends_commit,omitempty"`
}

// typeName returns the name of a collection's type, or "" for a string.
func typeName(t kvpb.ValueType) string {
	if t == kvpb.ValueType_VALUE_TYPE_STRING {
		return ""
	}
	return collection.Type(t).String()
}

func recordOf(r *kvpb.Record, keysOnly bool) *record {
	if r == nil {
		return nil
	}
	out := &record{Version: number(r.Version), Expires: timestamp(r.ExpiryMs), ValueOmitted: r.ValueOmitted, Type: typeName(r.Type)}
	out.Key, out.KeyBase64 = split(r.Key)
	if !keysOnly && !r.ValueOmitted && out.Type == "" {
		out.Value, out.ValueBase64 = split(r.Value)
	}
	return out
}

// split chooses between a text field and a base64 field in JSON. It returns (text, nil) if the bytes are valid UTF-8,
// and (nil, b) otherwise.
func split(b []byte) (*string, []byte) {
	if !utf8.Valid(b) {
		return nil, b
	}
	t := string(b)
	return &t, nil
}

// number is a 64-bit number that appears in JSON as a string.
type number uint64

// MarshalJSON writes the number in quotes.
func (n number) MarshalJSON() ([]byte, error) {
	return strconv.AppendQuote(nil, strconv.FormatUint(uint64(n), 10)), nil
}

// timestamp is a record's expiry time in ms since 1970, or 0 if the record never expires. In JSON it looks like
// 2026-11-24T10:30:00.5Z.
type timestamp uint64

func (m timestamp) String() string { return time.UnixMilli(int64(m)).UTC().Format(time.RFC3339Nano) }

// MarshalJSON writes the timestamp as text.
func (m timestamp) MarshalJSON() ([]byte, error) { return json.Marshal(m.String()) }
