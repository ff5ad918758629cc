package accessfile

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestASlipInAnImportGrantsNothingUnnoticed(t *testing.T) {
	for scope, begins := range map[string]string{
		`"prefixText":"orders/"`:            `[read on keys "orders/"*]`,
		`"prefix":"YS8"`:                    `[read on keys "a/"*]`,
		`"all":true`:                        `[read on all keys]`,
		`"exact":false`:                     `role app: a grant names no keys`,
		`"prefix":"app/"`:                   `warning: role app: "prefix" is base64`,
		`"prefix":"orders/"`:                `role app: "prefix" must be base64`,
		`"prefix":""`:                       `role app: "prefix" is empty`,
		`"prefix":null`:                     `role app: "prefix" is empty`,
		`"prefixText":""`:                   `role app: "prefixText" is empty`,
		`"all":false`:                       `role app: give either`,
		`"all":true,"prefixText":"a"`:       `role app: give either`,
		`"prefix":"YS8=","prefixText":"b/"`: `role app: "prefixText" is "b/", but`,
		`"prefixText":"a","prefixText":"b"`: `not the output of miructl auth export: jsontext: duplicate object member name "prefixText"`,
		`"all":true,"prefx":"a"`:            `not the output of miructl auth export: unknown field "prefx"`,
	} {
		var got string
		file := `{"roles":[{"name":"app","grants":[{"read":true,` + scope + `}]}]}`
		if p, err := Decode([]byte(file), func(w string) { got += "warning: " + w }); err != nil {
			got += err.Error()
		} else {
			got += fmt.Sprint(access.DescribeGrants(p.Roles[0].Grants))
		}
		if !strings.HasPrefix(got, begins) {
			t.Errorf("%s: %s; want %s", scope, got, begins)
		}
	}
}

func TestALargeNumberKeepsItsDigits(t *testing.T) {
	p, err := Decode([]byte(`{"quota":{"keys":9007199254740993}}`), func(string) {})
	if got := p.GetQuota().GetKeys(); got != 1<<53+1 {
		t.Errorf("got %d, %v", got, err)
	}
}

func TestExportsLoadWithAndWithoutTheirScopeFields(t *testing.T) {
	grants := []*pdpb.Grant{{Read: true}, {Prefix: []byte("shop/"), Write: true}, {Prefix: []byte{0xff}, Exact: true, Read: true}, {Prefix: []byte("\n")}}
	want := &pdpb.AccessPolicy{Users: []*pdpb.User{{Name: "ann", Grants: grants}}, Quota: &pdpb.Quota{Keys: 1<<64 - 1}}
	with, _ := Encode(want)
	plain, _ := protojson.Marshal(want)
	without, _ := json.MarshalIndent(json.RawMessage(plain), "", "  ") // as release 0.2 prints it
	fromWindows := "\ufeff" + strings.ReplaceAll(string(without)+"\n", "\n", "\r\n")
	if !strings.Contains(string(with), `"all":true`) || !strings.Contains(string(with), `"prefixText":"shop/"`) {
		t.Errorf("exported %s", with)
	}
	for _, file := range [][]byte{with, without, []byte(fromWindows)} {
		if got, err := Decode(file, func(string) {}); !proto.Equal(got, want) {
			t.Errorf("%s gives %v, %v", file, got, err)
		}
	}
}
