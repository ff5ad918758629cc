package rest

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"google.golang.org/protobuf/proto"
)

// These tests loop over the schemas of openapi.json, so they cover a new field too.

// samples has values of every JSON type.
var samples = []string{`true`, `7`, `"YWJj"`, `"put"`, `[]`, `null`, `""`, `-1`, `1.5`, `"!"`, `[1]`, `[null]`, `{}`}

// classify splits the samples into those that a schema allows and the others.
func classify(t *testing.T, schema *openapi3.SchemaRef) (valid, wrong []string) {
	t.Helper()
	for _, sample := range samples {
		var v any
		if err := json.Unmarshal([]byte(sample), &v); err != nil {
			t.Fatal(err)
		}
		if schema.Value.VisitJSON(v) == nil {
			valid = append(valid, sample)
		} else {
			wrong = append(wrong, sample)
		}
	}
	if len(valid) == 0 || !slices.Contains(wrong, "null") {
		t.Fatalf("the schema allows %q", valid)
	}
	return valid, wrong
}

// spoiled lists ways to give a field wrongly: with a value that the schema does
// not allow, and twice under each spelling of its name.
func spoiled(t *testing.T, name string, schema *openapi3.SchemaRef) (good string, bad []string) {
	t.Helper()
	valid, wrong := classify(t, schema)
	good = fmt.Sprintf("%q:%s", name, valid[0])
	for _, value := range wrong {
		field := fmt.Sprintf("%q:%s", name, value)
		bad = append(bad, field, good+","+field, field+","+good)
	}
	for _, spelling := range []string{name, strings.ToUpper(name), fmt.Sprintf(`\u%04x%s`, name[0], name[1:])} {
		bad = append(bad, fmt.Sprintf(`"%s":%s,%s`, spelling, valid[0], good))
	}
	return good, bad
}

// operationFor starts an operation that is valid once the field is added.
func operationFor(field string) string {
	switch strings.TrimSuffix(field, "_base64") {
	case "op":
		return `{"key":"k","value":"v",`
	case "key":
		return `{"op":"delete",`
	case "value":
		return `{"op":"put","key":"k",`
	case "delta":
		return `{"op":"increment","key":"k",`
	}
	return `{"op":"put","key":"k","value":"v",`
}

// refused posts a batch that must write nothing, and whose error must name the place.
func (h *fixture) refused(body string, status int, place string) {
	h.t.Helper()
	got := h.do("POST", "/v1/batch", body)
	if got.status != status || !strings.Contains(got.message(), place) || h.data.Len() > 0 {
		h.t.Fatalf("%.200s: %d %s and %d rows, want %d and %s", body, got.status, got.body, h.data.Len(), status, place)
	}
}

const firstWrite = `{"op":"put","key":"k0","value":"v"}`

func TestABadFieldOfAnOperationRefusesTheBatch(t *testing.T) {
	h := open(t, Config{})
	for name, schema := range readDocument(t).Components.Schemas["Operation"].Value.Properties {
		good, bad := spoiled(t, name, schema)
		for _, atomic := range []bool{false, true} {
			start := fmt.Sprintf(`{"atomic":%t,"operations":[%s,%s`, atomic, firstWrite, operationFor(name))
			if _, d := parseBatch([]byte(start+good+"}]}"), 100); d != nil {
				t.Fatalf("%s: %v", good, d)
			}
			for _, field := range bad {
				h.refused(start+field+"}]}", http.StatusBadRequest, fmt.Sprintf("operation 1: %q", name))
			}
		}
	}
}

func TestABadFieldOfTheBatchRefusesIt(t *testing.T) {
	h := open(t, Config{})
	for name, schema := range readDocument(t).Components.Schemas["Batch"].Value.Properties {
		start, place := `{"operations":[`+firstWrite+`],`, name
		if name == "operations" {
			start, place = "{", "operation"
		}
		_, bad := spoiled(t, name, schema)
		for _, field := range bad {
			h.refused(start+field+"}", http.StatusBadRequest, place)
		}
	}
	for _, sample := range samples {
		h.refused(sample, http.StatusBadRequest, "the batch")
		h.refused(`{"operations":[`+firstWrite+`,`+sample+`]}`, http.StatusBadRequest, "operation 1")
	}
}

// For every subset of the fields: if it is accepted, each of them has an effect.
func TestNoFieldIsIgnored(t *testing.T) {
	properties := readDocument(t).Components.Schemas["Operation"].Value.Properties
	var fields []string
	for _, name := range slices.Sorted(maps.Keys(properties)) {
		if good, _ := spoiled(t, name, properties[name]); name != "op" {
			fields = append(fields, ","+good)
		}
	}
	for _, op := range properties["op"].Value.Enum {
		accepted := map[int]*batch{}
		for subset := range 1 << len(fields) {
			body := fmt.Appendf(nil, `{"operations":[{"op":%q`, op)
			for i, field := range fields {
				if subset&(1<<i) != 0 {
					body = append(body, field...)
				}
			}
			b, d := parseBatch(append(body, "}]}"...), 100)
			if d != nil {
				continue
			}
			for i, field := range fields {
				if without := accepted[subset&^(1<<i)]; without != nil && sameOperation(b, without) {
					t.Errorf("%s means the same without %s", body, field)
				}
			}
			accepted[subset] = b
		}
		if len(accepted) == 0 {
			t.Errorf("no %s is accepted", op)
		}
	}
}

func sameOperation(a, b *batch) bool {
	if len(a.reads) > 0 {
		return slices.Equal(a.reads[0], b.reads[0])
	}
	return proto.Equal(a.writes[0], b.writes[0])
}

func TestLimitsNameTheOperationAndTheField(t *testing.T) {
	h := open(t, Config{MaxValueBytes: maxKeyBytes})
	const start = `{"operations":[{"op":"get","key":"k"},` + firstWrite + `,`
	for _, name := range []string{"key", "value", "if_value"} {
		body := fmt.Sprintf("%s%s%q:%q}]}", start, operationFor(name), name, strings.Repeat("x", maxKeyBytes+1))
		h.refused(body, http.StatusRequestEntityTooLarge, fmt.Sprintf("operation 2: %q", name))
	}
	for _, keyless := range []string{`{"op":"get"}`, `{"op":"get","key":""}`, `{"op":"delete","key_base64":""}`} {
		h.refused(start+keyless+"]}", http.StatusBadRequest, `operation 2: "key"`)
	}
}

func TestNumbersAreExactWithAndWithoutQuotes(t *testing.T) {
	const large = 1<<53 + 1
	for _, quote := range []string{``, `"`} {
		b, d := parseBatch(fmt.Appendf(nil, `{"operations":[{"op":"increment","key":"k","delta":%[1]s-%[2]d%[1]s,"if_version":%[1]s%[2]d%[1]s},
			{"op":"put","key":"k","value":"","ttl":%[1]s60%[1]s}]}`, quote, large), 100)
		if d != nil {
			t.Fatal(d)
		}
		if inc := b.writes[0].GetIncrement(); inc.Delta != -large || inc.Condition.GetVersion() != large || b.writes[1].GetPut().Expiry.GetTtlMs() != 60_000 {
			t.Error(b.writes)
		}
	}
}

// Clients that serialize structs send capitalized names and flags that are false.
func TestHarmlessSpellingsAreAccepted(t *testing.T) {
	h := open(t, Config{})
	h.do("POST", "/v1/batch", `{"Operations":[{"Op":"get","Key":"k","if_absent":false,"keep_ttl":false}]}`).want(t, http.StatusOK)
}

func TestAConditionOnAnEmptyValueIsEnforced(t *testing.T) {
	h := open(t, Config{})
	for _, name := range []string{"if_value", "if_value_base64"} {
		h.do("POST", "/v1/batch", `{"operations":[{"op":"put","key":"k","value_base64":"","`+name+`":""}]}`).
			says(t, `{"applied":true,"answers":[{"applied":false}]}`)
	}
}
