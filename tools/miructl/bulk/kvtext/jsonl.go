package kvtext

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

const recordFields = "a record has key or key_base64, value or value_base64, and perhaps expires or ttl"

// verbatim lets a line's value be any JSON text, which is then loaded as it stands. [jsonField] applies the strict
// rules to the line's own fields.
var verbatim = jsonv2.JoinOptions(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))

// jsonInput is a line of JSONL. Its fields have the same JSON names as in the HTTP API.
type jsonInput struct {
	Key         jsonField `json:"key"`
	KeyBase64   jsonField `json:"key_base64"`
	Value       jsonField `json:"value"`
	ValueBase64 jsonField `json:"value_base64"`
	Expires     jsonField `json:"expires"`
	TTL         jsonField `json:"ttl"`

	// The values of these two fields are ignored, because `kv load` cannot set versions. Their presence shows that
	// the line comes from `kv scan -o json`, which writes keys and values with backslash escapes.
	Version     jsonField `json:"version"`
	VersionText jsonField `json:"version_text"`
	// Type is present if the line comes from `kv scan` and describes a collection instead of a string.
	Type jsonField `json:"type"`

	Unknown map[string]jsontext.Value `json:",embed"`
}

func parseJSON(line []byte) (record Record, err error) {
	var in jsonInput
	if err := jsonv2.Unmarshal(line, &in, verbatim); err != nil {
		return Record{}, explainJSON(err)
	}
	if in.Type != nil {
		return Record{}, errors.New(`a record with the field "type" is a collection without its elements: scan with --strings-only, or use miructl backup`)
	}
	if len(in.Unknown) > 0 {
		return Record{}, fmt.Errorf("unknown field %q: %s", slices.Sorted(maps.Keys(in.Unknown))[0], recordFields)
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
	expires, expiresErr := in.Expires.text()
	ttl, ttlErr := in.TTL.text()
	if err := cmp.Or(expiresErr, ttlErr); err != nil {
		return Record{}, err
	}
	if err := record.Expiry.parse(fieldExpires, expires); err != nil {
		return Record{}, err
	}
	err = record.Expiry.parse(fieldTTL, ttl)
	return record, err
}

// explainJSON rewords an error of the decoder, whose own texts name Go types.
func explainJSON(err error) error {
	if semantic, ok := errors.AsType[*jsonv2.SemanticError](err); ok && errors.Is(err, jsontext.ErrDuplicateName) {
		return fmt.Errorf("duplicate field %q: %s", semantic.JSONPointer.LastToken(), recordFields)
	}
	cause := errors.New("this is not a JSON object")
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		cause = fmt.Errorf("%w, after %d bytes", syntax.Err, syntax.ByteOffset)
	}
	return fmt.Errorf("%w: each line must be one whole object, as jq -c prints them (for an array: jq -c '.[]')", cause)
}

// bytesOf returns a key or a value, which is given either as JSON or in base64.
func (in *jsonInput) bytesOf(plain, encoded jsonField) ([]byte, error) {
	text, err := plain.text()
	switch {
	case plain.given() && encoded.given():
		return nil, errors.New("given both as text and in base64: remove one")
	case encoded.given():
		return encoded.base64()
	case !plain.given():
		return nil, errors.New(`missing or null: write "" for an empty value`)
	case err != nil:
		return nil, err
	case in.VersionText != nil:
		return Unescape([]byte(text))
	case in.Version != nil && in.Version[0] != '"' && strings.Contains(text, `\`):
		return nil, errors.New(`the backslash may be data or an escape of kv scan -o json: remove "version" for data, or rename it to "version_text" for escapes`)
	}
	return []byte(text), nil
}

// jsonField is the source text of a field's value. It is nil if the line lacks the field.
type jsonField []byte

// UnmarshalJSON refuses a second value, because one of the two would be lost.
func (f *jsonField) UnmarshalJSON(source []byte) error {
	if *f != nil {
		return jsontext.ErrDuplicateName
	}
	*f = bytes.Clone(source)
	return nil
}

func (f jsonField) given() bool { return f != nil && string(f) != "null" }

// text returns the content of a JSON string, "" for null, and the source text of any other JSON value.
func (f jsonField) text() (string, error) {
	if !f.given() {
		return "", nil
	}
	if f[0] != '"' {
		return string(f), nil
	}
	// The line is valid JSON in UTF-8, which leaves only one cause for an error.
	text, err := jsontext.AppendUnquote(make([]byte, 0, len(f)), f)
	if err != nil {
		return "", errors.New("half a surrogate pair is no character: give the bytes in base64")
	}
	return string(text), nil
}

// base64 uses the first version of the package json, which also accepts the line breaks that base64(1) prints.
func (f jsonField) base64() (decoded []byte, err error) {
	if json.Unmarshal(f, &decoded) != nil {
		return nil, errors.New("the field for base64 needs a string in standard base64, with padding")
	}
	return decoded, nil
}
