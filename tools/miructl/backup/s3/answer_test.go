package s3

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

// bucket is an S3 server that holds its objects in memory, by key.
type bucket struct{ objects sync.Map }

func (b *bucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	key := strings.TrimPrefix(r.URL.Path, "/bucket/")
	object, found := b.objects.Load(key)
	switch {
	case r.URL.Query().Has("list-type"):
		fmt.Fprint(w, `<?xml version="1.0" encoding="UTF-8"?>`, "\n<ListBucketResult>")
		for key := range b.objects.Range {
			if strings.HasPrefix(key.(string), r.FormValue("prefix")) {
				fmt.Fprintf(w, "<Contents><Key>%s</Key></Contents>", key)
			}
		}
		fmt.Fprint(w, "</ListBucketResult>")
	case r.Method == http.MethodPut:
		if data, err := io.ReadAll(r.Body); err == nil {
			b.objects.Store(key, data)
			w.Header().Set("ETag", `"tag"`)
		}
	case r.Method == http.MethodDelete:
		b.objects.Delete(key)
		w.WriteHeader(http.StatusNoContent)
	case found:
		http.ServeContent(w, r, "", time.Now(), bytes.NewReader(object.([]byte)))
	default:
		refuse(w, http.StatusNotFound, "NoSuchKey")
	}
}

func (b *bucket) has(name string) bool {
	_, found := b.objects.Load("b/" + name)
	return found
}

func readAll(ctx context.Context, p *Prefix, name string) (string, error) {
	file, err := p.Open(ctx, name)
	if err != nil {
		return "", err
	}
	defer file.Close()
	data, err := io.ReadAll(file)
	return string(data), err
}

// page is an answer that is not from S3.
type page struct {
	status int
	body   string
}

func (p page) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	if p.body != "" {
		w.Header().Set("Content-Type", http.DetectContentType([]byte(p.body)))
		w.Header().Set("Last-Modified", time.Now().Format(http.TimeFormat))
	}
	w.WriteHeader(p.status)
	io.WriteString(w, p.body)
}

var foreignPages = []page{
	{404, "404 page not found\n"},
	{404, ""},
	{404, "<html><Code>NoSuchKey</Code></html>"},
	{404, "<Error></Error>"},
	{403, ""},
	{403, "<h1>Forbidden</h1>"},
	{401, `{"message": "log in"}`},
	{400, "bad host"},
	{302, ""},
	{409, ""},
	{501, ""},
	{200, "<html><body>Back soon</body></html>"},
	{200, ""},
}

// eachRequest has a function for each kind of request. It reports whether the result is right for a bucket with the file "old".
var eachRequest = map[string]func(context.Context, *Prefix, *bucket) (bool, error){
	"read": func(ctx context.Context, p *Prefix, _ *bucket) (bool, error) {
		data, err := readAll(ctx, p, "old")
		return data == "data", err
	},
	"list": func(ctx context.Context, p *Prefix, _ *bucket) (bool, error) {
		names, _, err := p.NamesAfter(ctx, "")
		return len(names) == 1, err
	},
	"write": func(ctx context.Context, p *Prefix, b *bucket) (bool, error) {
		err := p.WriteFile(ctx, "new", []byte("data"))
		return b.has("new"), err
	},
	"remove": func(ctx context.Context, p *Prefix, b *bucket) (bool, error) {
		err := p.Remove(ctx, "old")
		return !b.has("old"), err
	},
}

func TestAnAnswerThatIsNotFromS3IsAnOutage(t *testing.T) {
	for _, foreign := range foreignPages {
		for verb, request := range eachRequest {
			var b bucket
			var upAt time.Time
			p := openOn(t, Options{transport: direct(func(w http.ResponseWriter, r *http.Request) {
				if time.Now().Before(upAt) {
					foreign.ServeHTTP(w, r)
				} else {
					b.ServeHTTP(w, r)
				}
			})}, nil)
			waittest.InVirtualTime(t, func(t *testing.T) {
				if err := p.WriteFile(t.Context(), "old", []byte("data")); err != nil {
					t.Fatal(err)
				}
				upAt = time.Now().Add(shortPatience + shortPatience/2)
				if _, err := request(t.Context(), p, &b); !errors.Is(err, ErrUnreachable) || errors.Is(err, fs.ErrNotExist) || time.Until(upAt) > shortPatience/2 {
					t.Errorf("%s, a long outage with %v: %v", verb, foreign, err)
				}
				upAt = time.Now().Add(2*outageGap + shortPatience/2)
				time.Sleep(2 * outageGap) // in simulated time
				if right, err := request(t.Context(), p, &b); !right || err != nil {
					t.Errorf("%s, a short outage with %v: %v, %v", verb, foreign, right, err)
				}
			})
		}
	}
}

func TestAServerThatIsNotS3IsReportedAtOnce(t *testing.T) {
	for _, foreign := range foreignPages {
		for verb, request := range eachRequest {
			if verb == "write" && foreign == (page{200, ""}) {
				continue // A server without ETags answers like this. A backup begins with a listing.
			}
			p := openOn(t, Options{transport: direct(foreign.ServeHTTP)}, nil)
			waittest.InVirtualTime(t, func(t *testing.T) {
				began := time.Now()
				_, err := request(t.Context(), p, new(bucket))
				if !strings.Contains(fmt.Sprint(err), "is it an S3 server, and are --s3-endpoint") || time.Since(began) > 3*time.Second {
					t.Errorf("%s with %v, after %v: %v", verb, foreign, time.Since(began), err)
				}
			})
		}
	}
}

func TestAListOfBucketsIsNoEmptyListing(t *testing.T) {
	p := openOn(t, Options{transport: direct(page{200, "<ListAllMyBucketsResult></ListAllMyBucketsResult>"}.ServeHTTP)}, nil)
	waittest.InVirtualTime(t, func(t *testing.T) {
		if _, _, err := p.NamesAfter(t.Context(), ""); !strings.Contains(fmt.Sprint(err), "--s3-addressing") {
			t.Error(err)
		}
	})
}

func TestAListingTellsWhetherAProxyHasReplacedThe404OfS3(t *testing.T) {
	var b bucket
	b.objects.Store("b/old", []byte("data"))
	b.objects.Store("b/absent.tmp", []byte("data"))
	p := openOn(t, Options{transport: direct(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("list-type") {
			b.ServeHTTP(w, r)
		} else {
			http.NotFound(w, r)
		}
	})}, nil)
	waittest.InVirtualTime(t, func(t *testing.T) {
		for name, absent := range map[string]bool{"absent": true, "old": false} {
			if _, err := p.Open(t.Context(), name); errors.Is(err, fs.ErrNotExist) != absent {
				t.Errorf("read %s: %v", name, err)
			}
			brief, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			if err := p.Remove(brief, name); (err == nil) != absent || (err != nil && !strings.Contains(err.Error(), "404 is not from S3")) {
				t.Errorf("remove %s: %v", name, err)
			}
			cancel()
		}
	})
}

func TestAProxysLimitOnUploadsIsReportedAtOnce(t *testing.T) {
	p := openOn(t, Options{Patience: time.Hour, transport: direct(page{413, "<html>Too large</html>"}.ServeHTTP)}, nil)
	waittest.InVirtualTime(t, func(t *testing.T) {
		began := time.Now()
		if err := p.WriteFile(t.Context(), "f", nil); !strings.Contains(fmt.Sprint(err), "client_max_body_size") || time.Since(began) > time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

func TestADownloadContinuesThroughAProxyThatIgnoresRanges(t *testing.T) {
	object, requests := strings.Repeat("0123456", 1000), 0
	p := openOn(t, Options{}, func(w http.ResponseWriter, _ *http.Request) {
		requests++
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		w.Header().Set("Content-Length", fmt.Sprint(len(object)))
		io.WriteString(w, object[:min(3000*requests, len(object))])
	})
	if got, err := readAll(t.Context(), p, "f"); got != object || err != nil {
		t.Errorf("%d bytes: %v", len(got), err)
	}
}
