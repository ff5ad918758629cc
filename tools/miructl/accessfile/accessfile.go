// Package accessfile reads and writes an export: the JSON form of users, roles, namespaces and quotas. `miructl auth
// export` prints an export, and `miructl auth import` reads it. A backup stores its users and namespaces in the same
// form. The package only converts; internal/security/access decides whether a policy is valid.
package accessfile

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// These JSON fields say which keys a grant (permission entry) covers in an exported access policy. Protobuf's own
// field "prefix" is base64, and leaving it out means all keys. With that field alone, a small editing mistake could
// give access to the wrong keys. So the export adds readable fields: "prefixText" for a prefix that is text, and
// "all" for all keys.
const (
	fieldPrefix     = "prefix"
	fieldPrefixText = "prefixText"
	fieldAll        = "all"
)

// protoPosition matches the line and column in an error of protojson, so that Decode can remove them. Decode
// reformats the user's file before protojson parses it, so the position would be wrong.
var protoPosition = regexp.MustCompile(`^proto.*?\(line \d+:\d+\): `)

type jsonObject = map[string]any

// keepNumbers decodes each number of a [jsonObject] as its text. A float64 would round a large one.
var keepNumbers = jsonv2.WithUnmarshalers(jsonv2.UnmarshalFromFunc(func(d *jsontext.Decoder, value *any) error {
	if d.PeekKind() == jsontext.KindNumber {
		*value = jsontext.Value{}
	}
	return errors.ErrUnsupported // the usual decoding then fills the value
}))

// Encode returns an access policy as JSON that users can edit and import again.
func Encode(p *pdpb.AccessPolicy) ([]byte, error) {
	text, err := protojson.Marshal(p)
	if err != nil {
		return nil, err
	}
	return rewriteGrants(text, func(_ string, grant jsonObject) error {
		prefix, err := encodedPrefix(grant)
		if len(prefix) == 0 {
			grant[fieldAll] = true
		} else if readable(prefix) {
			grant[fieldPrefixText] = string(prefix)
		}
		return err
	})
}

// Decode parses an exported access policy. It calls "warn" for each grant that looks like a mistake.
//
// Each grant must say which keys it covers. The exception is a file exported by release 0.2, in which a grant without
// a prefix covers all keys.
func Decode(text []byte, warn func(string)) (*pdpb.AccessPolicy, error) {
	if bytes.IndexByte(text, 0) >= 0 || !utf8.Valid(text) {
		return nil, errors.New("the file is UTF-16 or in another encoding: save it as UTF-8")
	}
	text = bytes.TrimPrefix(text, []byte("\ufeff"))
	scopeOptional := isPlainExport(text)
	text, err := rewriteGrants(text, func(holder string, grant jsonObject) error {
		prefix, err := scopeOf(grant, scopeOptional, func(doubt string) { warn(holder + ": " + doubt) })
		delete(grant, fieldPrefixText)
		delete(grant, fieldAll)
		grant[fieldPrefix] = prefix
		return err
	})
	if err != nil {
		return nil, err
	}
	p := &pdpb.AccessPolicy{}
	if err := protojson.Unmarshal(text, p); err != nil {
		return nil, notAnExport(errors.New(protoPosition.ReplaceAllString(err.Error(), "")))
	}
	return p, nil
}

// isPlainExport reports whether a file is an unedited export from release 0.2. In such a file, a grant without a
// prefix deliberately covers all keys. In other files, the prefix may have been forgotten. The files have no version
// number, so this function encodes the policy as release 0.2 did, and compares the text.
func isPlainExport(text []byte) bool {
	p := &pdpb.AccessPolicy{}
	if protojson.Unmarshal(text, p) != nil {
		return false
	}
	plain, err := protojson.Marshal(p)
	var printed bytes.Buffer
	if err != nil || json.Indent(&printed, plain, "", "  ") != nil {
		return false
	}
	return printed.String() == strings.TrimSpace(strings.ReplaceAll(string(text), "\r\n", "\n"))
}

// rewriteGrants passes each grant of a JSON access policy to the callback, which may modify it. It returns the modified
// JSON. It skips values of the wrong JSON type, because protojson rejects them later.
func rewriteGrants(text []byte, edit func(holder string, grant jsonObject) error) ([]byte, error) {
	var policy jsonObject
	// Unlike the first version of the package, this one refuses a name that is given twice.
	if err := jsonv2.Unmarshal(text, &policy, keepNumbers, jsontext.AllowInvalidUTF8(true)); err != nil {
		return nil, notAnExport(err)
	}
	for _, kind := range []string{"role", "user"} {
		for _, holder := range objectsIn(policy[kind+"s"]) {
			name := fmt.Sprintf("%s %v", kind, holder["name"])
			for _, grant := range objectsIn(holder["grants"]) {
				if err := edit(name, grant); err != nil {
					return nil, fmt.Errorf("%s: %w", name, err)
				}
			}
		}
	}
	return json.Marshal(policy)
}

func objectsIn(list any) (objects []jsonObject) {
	items, _ := list.([]any)
	for _, item := range items {
		if object, ok := item.(jsonObject); ok {
			objects = append(objects, object)
		}
	}
	return objects
}

// scopeOf returns the key prefix that an imported grant covers. It fails if the grant's fields contradict each other.
// It warns if the prefix is not readable text.
//
// A grant that names no keys is normally an error. If "optional" is true, such a grant covers all keys, and only
// causes a warning.
func scopeOf(grant jsonObject, optional bool, warn func(string)) ([]byte, error) {
	for _, field := range []string{fieldPrefix, fieldPrefixText} {
		value, given := grant[field]
		if s, _ := value.(string); given && strings.Trim(s, "\r\n") == "" {
			return nil, fmt.Errorf(`%q is empty or not a string: give a prefix in "prefixText", or "all": true`, field)
		}
	}
	prefix, err := encodedPrefix(grant)
	if err != nil {
		return nil, err
	}
	text, _ := grant[fieldPrefixText].(string)
	all, allGiven := grant[fieldAll]
	unbounded := text == "" && len(prefix) == 0
	switch {
	case allGiven && all != unbounded:
		return nil, errors.New(`give either a prefix in "prefixText", or "all": true`)
	case text != "" && len(prefix) > 0 && text != string(prefix):
		return nil, fmt.Errorf(`"prefixText" is %q, but "prefix" is the base64 of %q: remove one`, text, prefix)
	case text != "":
		return []byte(text), nil
	case unbounded && !allGiven && !optional:
		return nil, errors.New(`a grant names no keys or channels: give a prefix in "prefixText", or "all": true`)
	case unbounded && !allGiven:
		warn(`a grant without a prefix covers all keys or channels: write "all": true if that is meant`)
	case !readable(prefix):
		warn(fmt.Sprintf(`"prefix" is base64, so %q means %q: give text in "prefixText"`, grant[fieldPrefix], prefix))
	}
	return prefix, nil
}

// encodedPrefix decodes the base64 in the field "prefix" of a grant. It always accepts padded standard base64, which
// exports use.
//
// A user may type plain text by mistake, and many words happen to be valid unpadded or URL-safe base64. So these
// variants are accepted only if they decode to readable text.
func encodedPrefix(grant jsonObject) ([]byte, error) {
	encoded, _ := grant[fieldPrefix].(string)
	for _, dialect := range []*base64.Encoding{base64.StdEncoding, base64.RawStdEncoding, base64.URLEncoding, base64.RawURLEncoding} {
		if prefix, err := dialect.Strict().DecodeString(encoded); err == nil && (dialect == base64.StdEncoding || readable(prefix)) {
			return prefix, nil
		}
	}
	return nil, fmt.Errorf(`"prefix" must be base64: for text, write "prefixText": %q`, encoded)
}

func readable(b []byte) bool { return utf8.Valid(b) && !bytes.ContainsFunc(b, unicode.IsControl) }

func notAnExport(cause error) error {
	return fmt.Errorf("not the output of miructl auth export: %w", cause)
}
