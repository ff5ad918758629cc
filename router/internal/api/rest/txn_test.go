package rest

import (
	"net/http"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/kvpb"
)

func fromText[M proto.Message](t *testing.T, m M, text string) M {
	t.Helper()
	if err := prototext.Unmarshal([]byte(text), m); err != nil {
		t.Fatal(err)
	}
	return m
}

func TestATransactionIsParsedIntoItsThreeLists(t *testing.T) {
	got, d := parseTxn([]byte(`{"else":[{"op":"get","key":"a"}],"then":[{"op":"increment","key":"b"}],
		"compare":[{"key_base64":"YQ==","if_version":"7"},{"key":"b","if_value":""}]}`), 100)
	want := fromText(t, &kvpb.TxnRequest{}, `compare{key:"a" condition{version:7}} compare{key:"b" condition{value:""}}
		then_ops{write{increment{key:"b" delta:1}}} else_ops{get{key:"a"}}`)
	if d != nil || !proto.Equal(got, want) {
		t.Errorf("%v, %v", got, d)
	}
}

func TestARangeIsParsedWithItsRecords(t *testing.T) {
	got, d := parseTxn([]byte(`{"compare":[{"range":{"prefix":"a","records":[]}},
		{"range":{"start_base64":"YQ==","end":"c","records":[{"key":"b","version":"7"},{"key_base64":"YQ==","version":8}]}}]}`), 100)
	want := fromText(t, &kvpb.TxnRequest{}, `compare{range{prefix:"a"}}
		compare{range{start:"a" end:"c" records{key:"b" version:7} records{key:"a" version:8}}}`)
	if d != nil || !proto.Equal(got, want) {
		t.Errorf("%v, %v", got, d)
	}
}

func TestOnlyAnAppliedThenBranchIsOK(t *testing.T) {
	for _, c := range []struct {
		response string
		status   int
		body     string
	}{
		{`succeeded:true applied:true answers{get{found:true value:"v" version:3}}`, 200, `"applied":true,"answers":[{"found":true,"value":"v"`},
		{`applied:true answers{write{put{applied:true}}}`, 412, `{"succeeded":false,"applied":true,"answers":[{"applied":true}]}`},
		{`succeeded:true answers{error{kind:KIND_REFUSED reason:REASON_OVERFLOW}}`, 412, `"applied":false,"failed_op":0,"answers":[{"error"`},
	} {
		h := open(t, Config{})
		h.mu.Lock()
		h.txn = fromText(t, &kvpb.TxnResponse{}, c.response)
		h.mu.Unlock()
		if got := h.do("POST", "/v1/txn", `{"then":[{"op":"get","key":"k"}]}`).want(t, c.status); !strings.Contains(got.body, c.body) {
			t.Errorf("%s, want %s", got.body, c.body)
		}
	}
}

func TestABadPartRefusesTheTransaction(t *testing.T) {
	h := open(t, Config{})
	for _, c := range [][2]string{
		{``, "does not parse"},
		{`[]`, "not a JSON object"},
		{`{"if":[]}`, "not a known field"},
		{`{"compare":null}`, "an array"},
		{`{"compare":[],"compare":[]}`, "twice"},
		{`{"compare":[{"key":"k"}],"then":[]}`, "compare[0]: give"},
		{`{"compare":[{"key":"k","if_absent":false}]}`, "exactly one"},
		{`{"compare":[{"key":"k","if_absent":true,"if_value":""}]}`, "exactly one"},
		{`{"compare":[{"key":"k","if_present":true,"value":"v"}]}`, `"value" is not a known field`},
		{`{"compare":[{"range":{"prefix":"k"}}]}`, `needs "records"`},
		{`{"compare":[{"range":{"records":[{"key":"k"}]}}]}`, `records[0]: give "key" and "version"`},
		{`{"compare":[{"range":{"records":[],"limit":1}}]}`, "not a known field"},
		{`{"compare":[{"range":{"records":[]},"key":"k","if_absent":true}]}`, `or only "range"`},
		{`{"then":[{"op":"get","key":"k"}],"else":[{"op":"put","key":"k"}]}`, "else[0]: put needs"},
	} {
		if got := h.do("POST", "/v1/txn", c[0]).want(t, http.StatusBadRequest).message(); !strings.Contains(got, c[1]) {
			t.Errorf("%s: %s, want %s", c[0], got, c[1])
		}
	}
	h.do("POST", "/v1/txn", `{"then":[`+strings.Repeat(`{"op":"get","key":"k"},`, maxOperations)+`0]}`).want(t, http.StatusRequestEntityTooLarge)
}
