package rest

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"
)

// jsonValue is the text of one value from a JSON document, without the white space around it. The document has passed
// [checkJSON].
//
// Requests are parsed with this type because decoding them into structs is too lenient. encoding/json treats null as
// absent, and keeps only the last of two fields with the same name. Either could silently drop a write's condition.
type jsonValue []byte

var errUnknownField = errors.New("is not a known field: see /v1/openapi.json")

// fields calls "set" for each field of a JSON object, with the field's name in lower case. If "set" fails, the
// returned error is the field's name followed by the error's text. That text should therefore begin with a verb, as
// in "is too long".
func (v jsonValue) fields(set func(name string, value jsonValue) error) error {
	if v[0] != '{' {
		return fmt.Errorf("%s is not a JSON object", v)
	}
	seen := make([]string, 0, 8) // stays short, because the callback refuses unknown names
	for quoted, value := range v.children() {
		text, err := quoted.text()
		if err != nil {
			return fmt.Errorf("%s %w", quoted, errUnknownField)
		}
		name := strings.ToLower(string(text))
		if slices.Contains(seen, name) {
			return fmt.Errorf("%s is given twice", quoted)
		}
		seen = append(seen, name)
		if err := set(name, value); err != nil {
			return fmt.Errorf("%s %w", quoted, err)
		}
	}
	return nil
}

// children yields the name and value of each field of an object. For an array it yields each element, with a nil
// name. It does not allocate, and unlike a [jsontext.Decoder] it does not validate each nested value again.
func (v jsonValue) children() iter.Seq2[jsonValue, jsonValue] {
	return func(yield func(name, value jsonValue) bool) {
		var name jsonValue
		start := 1
		depth := 0
		quoted := false
		for i := 1; i < len(v); i++ {
			switch c := v[i]; {
			case quoted && c == '\\':
				i++
			case c == '"':
				quoted = !quoted
			case quoted:
			case depth == 0 && c == ':':
				name = bytes.TrimSpace(v[start:i])
				start = i + 1
			case depth == 0 && c == ',', i == len(v)-1:
				if value := bytes.TrimSpace(v[start:i]); len(value) == 0 || !yield(name, value) {
					return
				}
				start = i + 1
			case c == '{' || c == '[':
				depth++
			case c == '}' || c == ']':
				depth--
			}
		}
	}
}

// text decodes a JSON string. An empty string gives an empty slice, never nil. The result may share memory with v.
func (v jsonValue) text() ([]byte, error) {
	if v[0] != '"' {
		return nil, v.want("a string")
	}
	if bytes.IndexByte(v, '\\') < 0 {
		return slices.Clip(v[1 : len(v)-1]), nil
	}
	// The document is valid JSON in UTF-8, which leaves only one cause for an error.
	text, err := jsontext.AppendUnquote(make([]byte, 0, len(v)), v)
	if err != nil {
		return nil, errors.New("holds half a surrogate pair, which is no character: give the bytes in base64")
	}
	return text, nil
}

// base64 decodes v, which must be a JSON string in base64. An empty string gives an empty slice instead of nil,
// because callers use nil for a missing field.
func (v jsonValue) base64() ([]byte, error) {
	b, err := v.text()
	if err == nil {
		b, err = base64.StdEncoding.AppendDecode([]byte{}, b)
	}
	if err != nil {
		return nil, v.want("a string in standard base64, with padding")
	}
	return b, nil
}

func (v jsonValue) bool() (bool, error) {
	if v[0] != 't' && v[0] != 'f' {
		return false, v.want("true or false")
	}
	return v[0] == 't', nil
}

func (v jsonValue) int64() (*int64, error) {
	n, err := strconv.ParseInt(v.unquoted(), 10, 64)
	if err != nil {
		return nil, v.want("a whole number of 64 bits, with or without quotes")
	}
	return &n, nil
}

func (v jsonValue) version() (*uint64, error) {
	n, err := strconv.ParseUint(v.unquoted(), 10, 64)
	if err != nil {
		return nil, v.want(`the version that a read returned, or "if_absent":true for a key that was not found`)
	}
	return &n, nil
}

func (v jsonValue) duration() (time.Duration, error) {
	d, ok := parseDuration(v.unquoted())
	if !ok {
		return 0, v.want(`a time such as "90s", "1h30m", or 90 for seconds`)
	}
	return d, nil
}

// unquoted returns the value's text without any quotes. That lets clients write numbers as strings, which JavaScript
// must do for numbers above 2^53.
func (v jsonValue) unquoted() string {
	if v[0] != '"' {
		return string(v)
	}
	text, _ := v.text() // a malformed string gives "", which the callers reject
	return string(text)
}

func (v jsonValue) want(what string) error { return fmt.Errorf("is %s: give %s", v, what) }

// String shortens the value for an error message.
func (v jsonValue) String() string {
	const most = 60
	if len(v) > most {
		return strings.ToValidUTF8(string(v[:most]), "") + "..."
	}
	return string(v)
}
