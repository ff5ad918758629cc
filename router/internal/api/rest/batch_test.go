package rest

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestBatch(t *testing.T) {
	h := open(t, Config{})
	h.do("PUT", "/v1/kv/word", "five")
	h.do("POST", "/v1/batch", `{"operations":[
		{"op":"get","key":"a"},
		{"op":"put","key":"a","value":"1","ttl":"5s"},
		{"op":"put","key":"a","value":"no","if_absent":true},
		{"op":"increment","key":"a","delta":4},
		{"op":"increment","key":"word"},
		{"op":"put","key_base64":"/w==","value_base64":"/v8="},
		{"op":"get","key_base64":"/w=="},
		{"op":"delete","key":"gone"}
	]}`).want(t, http.StatusUnprocessableEntity).says(t, `{"applied":false,"error":{"kind":"unknown","reason":"NOT_AN_INTEGER",
		"message":"operation 4 has failed, and the answers say which others took effect: the value is not a decimal integer of 64 bits",
		"shard":1},"answers":[
		{"found":true,"value":"5","version":"281474976710659","expires":"2027-01-15T08:00:05Z"},
		{"applied":true,"version":"281474976710658","expires":"2027-01-15T08:00:05Z"},
		{"applied":false,"previous":{"key":"a","value":"1","version":"281474976710658","expires":"2027-01-15T08:00:05Z"}},
		{"value":"5","version":"281474976710659","expires":"2027-01-15T08:00:05Z"},
		{"error":{"kind":"refused","reason":"NOT_AN_INTEGER","message":"the value is not a decimal integer of 64 bits","shard":1}},
		{"applied":true,"version":"281474976710660"},
		{"found":true,"value_base64":"/v8=","version":"281474976710660"},
		{"applied":true,"existed":false}
	]}`)
	h.do("POST", "/v1/batch", `{"operations":[]}`).want(t, http.StatusOK).says(t, `{"applied":true,"answers":[]}`)
}

func TestABatchCanAskForReadsOfOneMoment(t *testing.T) {
	h := open(t, Config{})
	var asked atomic.Bool
	h.server.http.Handler.(*handler).config.KV = oneMoment{h.store, &asked}
	h.do("POST", "/v1/batch", `{"one_moment":true,"operations":[{"op":"get","key":"a"}]}`).want(t, http.StatusOK)
	if !asked.Load() {
		t.Error("the keys were read one by one")
	}
}

// oneMoment records whether BatchGet was asked for one moment.
type oneMoment struct {
	*store
	asked *atomic.Bool
}

func (o oneMoment) BatchGet(ctx context.Context, r *kvpb.BatchGetRequest) (*kvpb.BatchGetResponse, error) {
	o.asked.Store(r.OneMoment)
	return o.store.BatchGet(ctx, r)
}

// The value is omitted because the response is full.
func TestAnOmittedPreviousValueIsNotEmpty(t *testing.T) {
	r := recordOf(&kvpb.Record{Key: []byte("k"), Version: 5, ValueOmitted: true}, false)
	if got, err := json.Marshal(r); err != nil || string(got) != `{"key":"k","value_omitted":true,"version":"5"}` {
		t.Errorf("%s %v", got, err)
	}
}

func TestAtomicBatch(t *testing.T) {
	h := open(t, Config{})
	h.do("POST", "/v1/batch", `{"atomic":true,"operations":[{"op":"put","key":"a1","value":"x"},{"op":"put","key":"a2","value":""}]}`).want(t, http.StatusOK)
	got := h.do("POST", "/v1/batch", `{"atomic":true,"operations":[{"op":"put","key":"a1","value":"y","if_value":"no"}]}`)
	got.want(t, http.StatusPreconditionFailed).says(t, `{"applied":false,"answers":[
		{"applied":false,"previous":{"key":"a1","value":"x","version":"281474976710657"}}
	]}`)
	got = h.do("POST", "/v1/batch", `{"atomic":true,"operations":[{"op":"put","key":"a1","value":"y"},{"op":"put","key":"b1","value":"y"}]}`)
	if got.want(t, http.StatusBadRequest).reason() != "refused CROSS_SHARD" {
		t.Error(got.body)
	}
	h.do("POST", "/v1/batch", `{"atomic":true,"operations":[{"op":"get","key":"a1"}]}`).want(t, http.StatusBadRequest)
	if string(h.data.Get("a1").Value) != "x" {
		t.Error("a batch that was refused wrote something")
	}
}

// punctual carries nothing out whose time is up.
type punctual struct{ *store }

func (p punctual) BatchWrite(ctx context.Context, r *kvpb.BatchWriteRequest) (*kvpb.BatchWriteResponse, error) {
	if ctx.Err() != nil {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_DEADLINE, "the time was up")
	}
	return p.store.BatchWrite(ctx, r)
}

func TestUploadTimeDoesNotCountTowardABatchTimeout(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const timeout = 500 * time.Millisecond
		h := open(t, Config{DefaultTimeout: timeout})
		h.server.http.Handler.(*handler).config.KV = punctual{h.store}
		const body = `{"operations":[{"op":"put","key":"a","value":"1"}]}`
		line := dial(t, h, fmt.Sprintf("POST /v1/batch HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", len(body), body[:10]))
		<-time.After(timeout + 100*time.Millisecond) // it is slow on purpose
		if _, err := io.WriteString(line, body[10:]); err != nil {
			t.Fatal(err)
		}
		answer, err := http.ReadResponse(bufio.NewReader(line), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		if answer.StatusCode != http.StatusOK {
			t.Error(answer.Status)
		}
	})
}

func TestInvalidBatchesAreRefused(t *testing.T) {
	h := open(t, Config{MaxBatchBytes: 100 << 10})
	for name, body := range map[string]string{
		"nothing":               ``,
		"no object":             `[]`,
		"unknown field":         `{"operations":[{"op":"get","key":"a","keys":"b"}]}`,
		"unknown op":            `{"operations":[{"op":"read","key":"a"}]}`,
		"two documents":         `{"operations":[]}{}`,
		"two keys":              `{"operations":[{"op":"get","key":"a","key_base64":"YQ=="}]}`,
		"two conditions":        `{"operations":[{"op":"put","key":"a","value":"","if_absent":true,"if_version":"5"}]}`,
		"a version that is not": `{"operations":[{"op":"put","key":"a","value":"","if_version":"five"}]}`,
		"no value":              `{"operations":[{"op":"put","key":"a"}]}`,
		"value of a get":        `{"operations":[{"op":"get","key":"a","value":""}]}`,
		"condition of a get":    `{"operations":[{"op":"get","key":"a","if_present":true}]}`,
		"ttl of a delete":       `{"operations":[{"op":"delete","key":"a","ttl":"5s"}]}`,
		"no ttl":                `{"operations":[{"op":"put","key":"a","value":"","ttl":"0"}]}`,
		"delta of a put":        `{"operations":[{"op":"put","key":"a","value":"","delta":5}]}`,
		"no UTF-8":              "{\"operations\":[{\"op\":\"put\",\"key\":\"\xff\",\"value\":\"\"}]}",
		"half a surrogate":      `{"operations":[{"op":"put","key":"\ud800","value":""}]}`,
		"a hidden half":         `{"operations":[{"op":"put","key":"\\ufffd\ud800","value":""}]}`,
		"too many":              `{"operations":[` + strings.Repeat(`{"op":"get","key":"a"},`, 1024) + `{"op":"get","key":"a"}]}`,
		"too large":             `{"operations":[{"op":"put","key":"a","value":"` + strings.Repeat("x", 100<<10) + `"}]}`,
	} {
		want, reason := http.StatusBadRequest, "refused INVALID_ARGUMENT"
		if strings.HasPrefix(name, "too") {
			want, reason = http.StatusRequestEntityTooLarge, "refused TOO_LARGE"
		}
		if got := h.do("POST", "/v1/batch", body); got.status != want || got.reason() != reason {
			t.Errorf("%s: %d %s", name, got.status, got.body)
		}
	}
	if h.data.Len() > 0 {
		t.Errorf("something was written: %v", h.data.Scan(&kvpb.ScanRequest{}))
	}
	h.do("POST", "/v1/batch", `{"operations":[{"op":"put","key":"\ufffd","value":"\uFFFD�"}]}`).want(t, http.StatusOK)
}

// The batch is refused before its operations use much memory.
func TestAnOversizedBatchIsRefusedEarly(t *testing.T) {
	body := []byte(`{"operations":[` + strings.Repeat(`{},`, 1<<20) + `{}]}`)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, d := parseBatch(body, 4<<20)
	runtime.ReadMemStats(&after)
	if d.GetReason() != kvpb.Reason_REASON_TOO_LARGE {
		t.Error(d)
	}
	if taken := after.TotalAlloc - before.TotalAlloc; taken > 1<<20 {
		t.Errorf("a body of %d MiB took %d", len(body)>>20, taken>>20)
	}
}

// unreadable fails the reads of a batch.
type unreadable struct{ *store }

func (unreadable) BatchGet(context.Context, *kvpb.BatchGetRequest) (*kvpb.BatchGetResponse, error) {
	return nil, kvpb.Errorf(kvpb.Reason_REASON_NOT_READY, "as the test says")
}

// A failed read must not hide the results of the writes.
func TestReadsOfABatchFailIndependently(t *testing.T) {
	h := open(t, Config{})
	h.server.http.Handler.(*handler).config.KV = unreadable{h.store}
	got := h.do("POST", "/v1/batch", `{"operations":[{"op":"put","key":"a","value":"1"},{"op":"get","key":"a"}]}`)
	got.want(t, http.StatusOK)
	if !strings.Contains(got.body, `"applied":true,"version"`) || !strings.Contains(got.body, "NOT_READY") {
		t.Error(got.body)
	}
	h.do("POST", "/v1/batch", `{"operations":[{"op":"get","key":"a"}]}`).want(t, http.StatusServiceUnavailable)
}
