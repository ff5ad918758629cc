package rest

import (
	"encoding/json"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// JSON has no bytes. Keys and values that are text stand in it as they are,
// others in base64 under a name that says so: "key" or "key_base64". 64-bit
// numbers stand in it as text, because many readers of JSON round them.

// record is a record in JSON. One of Key and KeyBase64 is there; of a record
// without its value neither of the other two.
type record struct {
	Key         *string `json:"key,omitempty"`
	KeyBase64   []byte  `json:"key_base64,omitempty"`
	Value       *string `json:"value,omitempty"`
	ValueBase64 []byte  `json:"value_base64,omitempty"`
	// ValueOmitted: there was no room for the value in the answer.
	ValueOmitted bool   `json:"value_omitted,omitempty"`
	Version      number `json:"version"`
	Expires      moment `json:"expires,omitempty"`
}

func recordOf(r *kvpb.Record, keysOnly bool) *record {
	if r == nil {
		return nil
	}
	made := &record{Version: number(r.Version), Expires: moment(r.ExpiryMs), ValueOmitted: r.ValueOmitted}
	made.Key, made.KeyBase64 = split(r.Key)
	if !keysOnly && !r.ValueOmitted {
		made.Value, made.ValueBase64 = split(r.Value)
	}
	return made
}

// split tells text from bytes.
func split(b []byte) (*string, []byte) {
	if !utf8.Valid(b) {
		return nil, b
	}
	t := string(b)
	return &t, nil
}

// number is a 64-bit number, written as text.
type number uint64

// MarshalJSON writes it in quotes.
func (n number) MarshalJSON() ([]byte, error) {
	return strconv.AppendQuote(nil, strconv.FormatUint(uint64(n), 10)), nil
}

// moment is when a record expires, in ms since 1970, 0 for never; written as in
// 2026-11-24T10:30:00.5Z.
type moment uint64

func (m moment) String() string { return time.UnixMilli(int64(m)).UTC().Format(time.RFC3339Nano) }

// MarshalJSON writes it as text.
func (m moment) MarshalJSON() ([]byte, error) { return json.Marshal(m.String()) }
