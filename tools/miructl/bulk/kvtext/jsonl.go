package kvtext

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	strictjson "sigs.k8s.io/json"
)

// jsonInput is a line of JSONL. Its fields have the same JSON names as in the HTTP API.
type jsonInput struct {
	Key         json.RawMessage `json:"key"`
	KeyBase64   []byte          `json:"key_base64"`
	Value       json.RawMessage `json:"value"`
	ValueBase64 []byte          `json:"value_base64"`
	Expires     json.RawMessage `json:"expires"`
	TTL         json.RawMessage `json:"ttl"`

	// The values of these two fields are ignored, because `kv load` cannot set versions. Their presence shows that
	// the line comes from `kv scan -o json`, which writes keys and values with backslash escapes.
	Version     json.RawMessage `json:"version"`
	VersionText json.RawMessage `json:"version_text"`
	// Type is present if the line comes from `kv scan` and describes a collection instead of a string.
	Type json.RawMessage `json:"type"`
}

func parseJSON(line []byte) (record Record, err error) {
	var in jsonInput
	dropped, err := strictjson.UnmarshalStrict(line, &in)
	if err != nil {
		return Record{}, fmt.Errorf("%w: each line must be one whole object, as jq -c prints them (for an array: jq -c '.[]')", err)
	}
	if in.Type != nil {
		return Record{}, errors.New(`a record with the field "type" is a collection without its elements: scan with --strings-only, or use miructl backup`)
	}
	if len(dropped) > 0 {
		return Record{}, fmt.Errorf("%w: a record has key or key_base64, value or value_base64, and perhaps expires or ttl", dropped[0])
	}
	if record.Key, err = in.bytesOf(in.Key, in.KeyBase64); err != nil {
		return Record{}, fmt.Errorf("key: %w", err)
	}
	if len(record.Key) == 0 {
		return Record{}, errEmptyKey
	}
	if record.Value, err = in.bytesOf(in.Value, in.ValueBase64); err != nil {
		return Record{}, fmt.Errorf("value: %w", err)
	}
	if err := record.Expiry.parse(fieldExpires, textOf(in.Expires)); err != nil {
		return Record{}, err
	}
	err = record.Expiry.parse(fieldTTL, textOf(in.TTL))
	return record, err
}

// bytesOf returns a key or a value, which is given either as JSON or in base64.
func (in *jsonInput) bytesOf(raw json.RawMessage, decoded []byte) ([]byte, error) {
	text, given := textOf(raw), raw != nil && string(raw) != "null"
	switch {
	case given && decoded != nil:
		return nil, errors.New("given both as text and in base64: remove one")
	case decoded != nil:
		return decoded, nil
	case !given:
		return nil, errors.New(`missing or null: write "" for an empty value`)
	case lostSurrogate(raw, text):
		return nil, errors.New("half a surrogate pair is no character: give the bytes in base64")
	case in.VersionText != nil:
		return Unescape([]byte(text))
	case in.Version != nil && in.Version[0] != '"' && strings.Contains(text, `\`):
		return nil, errors.New(`the backslash may be data or an escape of kv scan -o json: remove "version" for data, or rename it to "version_text" for escapes`)
	}
	return []byte(text), nil
}

// textOf returns the content of a JSON string, "" for null, and the source text of any other JSON value.
func textOf(raw json.RawMessage) (text string) {
	if json.Unmarshal(raw, &text) != nil {
		return string(raw)
	}
	return text
}

// lostSurrogate reports whether a decoded text has more U+FFFD characters than its JSON source. The decoder replaces
// an unpaired surrogate with U+FFFD, which would silently change the data.
func lostSurrogate(raw json.RawMessage, text string) bool {
	const replacement = string(utf8.RuneError)
	decoded := strings.Count(text, replacement)
	if decoded == 0 {
		return false
	}
	source := string(bytes.ToLower(bytes.ReplaceAll(raw, []byte(`\\`), nil)))
	return decoded > strings.Count(source, replacement)+strings.Count(source, `\ufffd`)
}
