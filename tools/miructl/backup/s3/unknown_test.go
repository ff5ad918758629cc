package s3

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// piped returns a real transport whose connections lead to a handler in memory.
func piped(handle http.HandlerFunc) *http.Transport {
	return &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go func() {
			defer server.Close()
			request, err := http.ReadRequest(bufio.NewReader(server))
			if err != nil {
				return
			}
			body, _ := io.ReadAll(request.Body)
			request.Body = io.NopCloser(bytes.NewReader(body))
			time.Sleep(time.Millisecond) // the latency, in simulated time
			answer := httptest.NewRecorder()
			handle(answer, request)
			answer.Result().Write(server)
		}()
		return client, nil
	}}
}

// Each backup fails, because the bucket lists no sizes.
func TestAFailedBackupKeepsItsClaimOnlyIfARequestMayStillTakeEffect(t *testing.T) {
	failure := func(status int, code string) page { return page{status, "<Error><Code>" + code + "</Code></Error>"} }
	for name, c := range map[string]struct {
		method string
		answer page
		// interrupted is for how long the answer is delayed after Ctrl-C.
		interrupted time.Duration
		stays       bool
	}{
		"a proxy's timeout":         {method: http.MethodPut, answer: page{504, "timeout"}, stays: true},
		"one of a removal":          {method: http.MethodDelete, answer: page{504, "timeout"}, stays: true},
		"an internal error":         {method: http.MethodPut, answer: failure(500, "InternalError"), stays: true},
		"throttling":                {method: http.MethodPut, answer: failure(503, "SlowDown")},
		"a refusal":                 {method: http.MethodPut, answer: failure(403, "AccessDenied")},
		"a lost route":              {method: http.MethodPut, answer: page{404, "no route"}},
		"Ctrl-C before the answer":  {method: http.MethodPut, interrupted: answerGrace / 2},
		"Ctrl-C, and no answer yet": {method: http.MethodPut, interrupted: 2 * answerGrace, stays: true},
	} {
		var (
			b         bucket
			met       atomic.Bool
			interrupt context.CancelFunc
		)
		p := openOn(t, Options{transport: piped(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.Method != c.method || !strings.Contains(r.URL.Path, "part-") || met.Swap(true):
				b.ServeHTTP(w, r)
			case c.interrupted == 0:
				c.answer.ServeHTTP(w, r)
			default:
				interrupt()
				time.Sleep(c.interrupted) // in simulated time
				b.ServeHTTP(w, r)
			}
		})}, nil)
		waittest.InVirtualTime(t, func(t *testing.T) {
			var ctx context.Context
			ctx, interrupt = context.WithCancel(t.Context())
			defer interrupt()
			records := func(yield func(*kvpb.Record, error) bool) { yield(&kvpb.Record{Key: []byte("k")}, nil) }
			_, err := backup.CreateFrom(ctx, records, p, backup.Options{}, new(bulk.Progress))
			time.Sleep(c.interrupted) // in simulated time, until the server has finished
			left, _ := p.List(t.Context(), func(name string) bool { return strings.HasSuffix(name, ".claim") })
			if err == nil || (len(left) > 0) != c.stays || strings.Contains(fmt.Sprint(err), "claim stays") != c.stays {
				t.Errorf("%s: left %v after %v", name, left, err)
			}
		})
	}
}

func TestSizesListOnlyWhatBeginsLikeTheNames(t *testing.T) {
	var prefixes []string
	p := openOn(t, Options{}, func(w http.ResponseWriter, r *http.Request) {
		prefixes = append(prefixes, r.FormValue("prefix"))
		fmt.Fprint(w, "<ListBucketResult><Contents><Key>b/delta-7.json</Key><Size>5</Size></Contents></ListBucketResult>")
	})
	for _, names := range [][]string{{"delta-7.json", "delta-7-part"}, {"delta-7.json"}} {
		if sizes, err := p.Sizes(t.Context(), names...); err != nil || fmt.Sprint(sizes) != "map[delta-7.json:5]" {
			t.Errorf("%q: %v, %v", names, sizes, err)
		}
	}
	if fmt.Sprint(prefixes) != "[b/delta-7 b/delta-7.json]" {
		t.Errorf("it has listed %q", prefixes)
	}
}
