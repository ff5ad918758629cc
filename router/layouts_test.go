package router_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dustin/go-humanize"
	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routertest/livetest"
	spread "github.com/miruvor/miruvor/shard/write/layout"
)

// X44. The cases are in layouts_cases_test.go.
func TestGRPCAndHTTPAnswerTheSameInEveryLayout(t *testing.T) {
	for _, protocol := range []string{"gRPC", "HTTP"} {
		listed := listedDifferences(t, protocol)
		for _, c := range callCases {
			if c.onlyGRPC && protocol == "HTTP" {
				continue
			}
			row := listed[c.name]
			delete(listed, c.name)
			t.Run(protocol+"/"+c.name, func(t *testing.T) {
				if c.slow {
					slowtest.Skip(t)
				}
				waittest.InVirtualTime(t, func(t *testing.T) { c.compareLayouts(t, protocol, row) })
			})
		}
		for name := range listed {
			t.Errorf("the reference lists the difference %q, which has no case for %s", name, protocol)
		}
	}
}

func TestTheReferenceHasEachLimitOfSpreadKeys(t *testing.T) {
	var want [][]string
	for _, l := range spread.Limits() {
		want = append(want, []string{l.Calls, humanize.Comma(int64(l.Allowed)), l.Unit})
	}
	if got := tableOfLimits(t, "| calls | at most | of |"); !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("the reference has %q, want %q", got, want)
	}
}

type callCase struct {
	name           string
	onlyGRPC, slow bool
	// refusals is how many calls fail in one shard.
	refusals int
	run      func(*layoutClient)
}

func (c callCase) compareLayouts(t *testing.T, protocol string, row listedDifference) {
	h := serveLayouts(t, 16)
	var want []string
	for i, l := range layouts {
		if i > 0 && c.slow && l.namespace.GetConcurrentPipelines() {
			continue // only Redis knows that option
		}
		client := &layoutClient{t: t, h: h, layout: l, overHTTP: protocol == "HTTP"}
		c.run(client)
		if i == 0 {
			want = client.answers
			row.checkDryRun(t, h)
			if client.refusals != c.refusals {
				t.Errorf("in one shard, %d calls fail: %.300q", client.refusals, want)
			}
			continue
		}
		switch same, isListed := slices.Equal(client.answers, want), slices.Contains(row.layouts, l.name); {
		case !same && !isListed:
			t.Errorf("%s: %.300q, want %.300q", l.user(), client.answers, want)
		case same && isListed:
			t.Errorf("%s: the reference lists a difference, but there is none", l.user())
		}
	}
}

// layoutClient makes calls in one layout, over gRPC or HTTP. It keeps their answers, without what may differ.
type layoutClient struct {
	t        *testing.T
	h        *livetest.Fixture
	layout   layout
	overHTTP bool

	answers  []string
	refusals int
}

func (c *layoutClient) key(parts ...any) []byte { return fmt.Append([]byte(c.layout.prefix), parts...) }

var varyingFields = regexp.MustCompile(`version"?: ?"?\d+|message"?: ?"(\\.|[^"])*"|shard"?: ?"?\d+`)

func (c *layoutClient) keep(answer any, err error) {
	if err != nil {
		c.refusals++
		answer = kvpb.DetailOf(err).GetReason()
	}
	text := strings.ReplaceAll(fmt.Sprint(answer), tagged, untagged)
	c.answers = append(c.answers, varyingFields.ReplaceAllString(squeeze(text), ""))
}

// squeeze replaces each long run of padding by its length, which keeps the regular expression quick.
func squeeze(text string) string {
	var short strings.Builder
	for {
		at := strings.Index(text, "xxxxxxxx")
		if at < 0 {
			return short.String() + text
		}
		rest := strings.TrimLeft(text[at:], "x")
		fmt.Fprintf(&short, "%s<%d>", text[:at], len(text)-at-len(rest))
		text = rest
	}
}

func (c *layoutClient) credentials() string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(c.layout.user()+":pw"))
}

func (c *layoutClient) ctx() context.Context {
	ctx := metadata.AppendToOutgoingContext(livetest.Within(c.t, time.Minute), "authorization", c.credentials())
	return selecting(ctx, c.layout.namespace.GetName(), "0")
}

// object is a JSON object.
type object = map[string]any

func (c *layoutClient) send(method, path string, query url.Values, body object) []byte {
	query.Set("database", "0")
	encoded, _ := json.Marshal(body)
	if body == nil {
		encoded = nil
	}
	r, err := http.NewRequest(method, "http://"+c.h.Router.HTTPAddr()+path+"?"+query.Encode(), bytes.NewReader(encoded))
	if err != nil {
		c.t.Fatal(err)
	}
	r.Header.Set("Authorization", c.credentials())
	r.Close = true
	response, err := nettest.HTTPClient().Do(r)
	if err != nil {
		c.t.Fatal(err)
	}
	defer response.Body.Close()
	got, err := io.ReadAll(response.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	if bytes.HasPrefix(got, []byte(`{"error"`)) {
		c.refusals++
		c.keep(response.Status, nil)
		return nil
	}
	c.keep(response.Status+string(got), nil)
	return got
}

func (c *layoutClient) txn(r *kvpb.TxnRequest) {
	if !c.overHTTP {
		c.keep(c.h.KV.Txn(c.ctx(), r))
		return
	}
	compares := []object{}
	for _, compare := range r.Compare {
		if compare.Range == nil {
			compares = append(compares, object{"key": string(compare.Key), "if_present": true})
			continue
		}
		records := []object{}
		for _, record := range compare.Range.Records {
			records = append(records, object{"key": string(record.Key), "version": fmt.Sprint(record.Version)})
		}
		compares = append(compares, object{"range": object{"prefix": string(compare.Range.Prefix), "records": records}})
	}
	c.send("POST", "/v1/txn", url.Values{}, object{"compare": compares, "then": asJSON(r.ThenOps), "else": asJSON(r.ElseOps)})
}

func asJSON(ops []*kvpb.TxnOp) []object {
	all := []object{}
	for _, op := range ops {
		switch w := op.GetWrite(); {
		case w.GetPut() != nil:
			all = append(all, object{"op": "put", "key": string(w.GetPut().Key), "value": string(w.GetPut().Value)})
		case w.GetDelete() != nil:
			all = append(all, object{"op": "delete", "key": string(w.GetDelete().Key)})
		case w.GetIncrement() != nil:
			all = append(all, object{"op": "increment", "key": string(w.GetIncrement().Key)})
		default:
			all = append(all, object{"op": "get", "key": string(op.GetGet().Key)})
		}
	}
	return all
}

func (c *layoutClient) write(atomic bool, ops ...*kvpb.TxnOp) {
	if c.overHTTP {
		c.send("POST", "/v1/batch", url.Values{}, object{"atomic": atomic, "operations": asJSON(ops)})
		return
	}
	r := &kvpb.BatchWriteRequest{Atomic: atomic}
	for _, op := range ops {
		r.Writes = append(r.Writes, op.GetWrite())
	}
	c.keep(c.h.KV.BatchWrite(c.ctx(), r))
}

func (c *layoutClient) read(oneMoment bool, ops ...*kvpb.TxnOp) {
	if c.overHTTP {
		c.send("POST", "/v1/batch", url.Values{}, object{"one_moment": oneMoment, "operations": asJSON(ops)})
		return
	}
	r := &kvpb.BatchGetRequest{OneMoment: oneMoment}
	for _, op := range ops {
		r.Keys = append(r.Keys, op.GetGet().Key)
	}
	c.keep(c.h.KV.BatchGet(c.ctx(), r))
}

// scan returns the comparison that holds while a prefix has its present records.
func (c *layoutClient) scan(prefix []byte) *kvpb.Compare {
	r := &kvpb.RangeCondition{Prefix: prefix}
	if c.overHTTP {
		var got struct {
			Records []struct {
				Key     string
				Version uint64 `json:",string"`
			}
		}
		if err := json.Unmarshal(c.send("GET", "/v1/scan", url.Values{"prefix": {string(prefix)}}, nil), &got); err != nil {
			c.t.Fatal(err)
		}
		for _, record := range got.Records {
			r.Records = append(r.Records, &kvpb.KeyVersion{Key: []byte(record.Key), Version: record.Version})
		}
		return &kvpb.Compare{Range: r}
	}
	stream, err := c.h.KV.Scan(c.ctx(), &kvpb.ScanRequest{Prefix: prefix})
	for err == nil {
		var page *kvpb.ScanResponse
		page, err = stream.Recv()
		for _, record := range page.GetRecords() {
			c.keep(record, nil)
			r.Records = append(r.Records, &kvpb.KeyVersion{Key: record.Key, Version: record.Version})
		}
	}
	if !errors.Is(err, io.EOF) {
		c.keep(nil, err)
	}
	return &kvpb.Compare{Range: r}
}
