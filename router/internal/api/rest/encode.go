package rest

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"io"
	"reflect"
	"strings"
	"unicode/utf8"
)

// A long string is encoded as JSON in parts, to save memory. textPartBytes is the size of each part before encoding.
const textPartBytes = 4 << 10

// partEncoder writes a large JSON response a part at a time, to save memory. encoding/json would build the whole
// document in memory first, and escaping can make a value six times as large. The output is the same as that of the
// package's usual JSON encoder.
//
// partEncoder handles only this package's response types, in which every exported field has a name in its JSON tag.
type partEncoder struct {
	out     *bufio.Writer // remembers its first write error
	part    bytes.Buffer
	encoder *json.Encoder // writes into the buffer above
}

func encodeInParts(w io.Writer, body any) error {
	e := &partEncoder{out: bufio.NewWriterSize(w, 4*textPartBytes)}
	e.encoder = encoder(&e.part)
	e.value(reflect.ValueOf(body))
	return e.out.Flush()
}

func (e *partEncoder) value(v reflect.Value) {
	switch kind := v.Kind(); {
	case v.IsZero():
		e.write(e.encode(v.Interface()))
	case kind == reflect.Pointer, kind == reflect.Interface:
		e.value(v.Elem())
	case kind == reflect.Struct:
		e.object(v)
	case kind == reflect.String:
		e.text(v.String())
	case v.Type() == reflect.TypeFor[[]byte]():
		e.base64(v.Bytes())
	case kind == reflect.Slice:
		e.array(v)
	default:
		e.write(e.encode(v.Interface()))
	}
}

func (e *partEncoder) object(v reflect.Value) {
	e.print("{")
	comma := ""
	for field, value := range v.Fields() {
		name, optional := strings.CutSuffix(field.Tag.Get("json"), ",omitempty")
		if !field.IsExported() || (optional && value.IsZero()) {
			continue
		}
		e.print(comma + `"` + name + `":`)
		e.value(value)
		comma = ","
	}
	e.print("}")
}

func (e *partEncoder) array(v reflect.Value) {
	e.print("[")
	for i := range v.Len() {
		if i > 0 {
			e.print(",")
		}
		e.value(v.Index(i))
	}
	e.print("]")
}

func (e *partEncoder) text(s string) {
	e.print(`"`)
	for s != "" {
		n := min(len(s), textPartBytes)
		for n < len(s) && !utf8.RuneStart(s[n]) {
			n++
		}
		quoted := e.encode(s[:n])
		e.write(quoted[1 : len(quoted)-1])
		s = s[n:]
	}
	e.print(`"`)
}

func (e *partEncoder) base64(b []byte) {
	e.print(`"`)
	w := base64.NewEncoder(base64.StdEncoding, e.out)
	_, _ = w.Write(b)
	_ = w.Close()
	e.print(`"`)
}

// encode returns the JSON of a value. The bytes are valid until the next call of this method.
func (e *partEncoder) encode(v any) []byte {
	e.part.Reset()
	_ = e.encoder.Encode(v) // cannot fail for these field types
	return bytes.TrimSuffix(e.part.Bytes(), []byte("\n"))
}

func (e *partEncoder) write(b []byte) { _, _ = e.out.Write(b) }
func (e *partEncoder) print(s string) { _, _ = e.out.WriteString(s) }
