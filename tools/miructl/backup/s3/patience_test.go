package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// direct calls a handler without a network, so that a test can run in simulated time.
type direct http.HandlerFunc

func (d direct) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	d(w, r)
	return w.Result(), nil
}

type warnings []string

func (w *warnings) Warnf(format string, args ...any) { *w = append(*w, fmt.Sprintf(format, args...)) }

func refuse(w http.ResponseWriter, status int, code string) {
	http.Error(w, "<Error><Code>"+code+"</Code></Error>", status)
}

func TestOnlyPassingErrorsAreRetried(t *testing.T) {
	var refusal atomic.Value
	p := openOn(t, Options{transport: direct(func(w http.ResponseWriter, _ *http.Request) {
		var status int
		var code string
		if n, _ := fmt.Sscan(refusal.Swap("").(string), &status, &code); n > 0 {
			refuse(w, status, code)
		}
	})}, nil)
	waittest.InVirtualTime(t, func(t *testing.T) {
		for answer, passes := range map[string]bool{
			"400 ThrottlingException": true, "400 RequestLimitExceeded": true, "400 SlowDownRead": true, "409 OperationAborted": true,
			"400 ExpiredToken": true, "400 RequestTimeout": true, "400 RequestError": true, "403 RequestTimeTooSkewed": true, "400 BadDigest": true,
			"499 Closed": true, "520 Unknown": true, "403 AccessDenied": false, "404 NoSuchBucket": false, "501 NotImplemented": false,
		} {
			refusal.Store(answer)
			if err := p.WriteFile(t.Context(), "f", []byte("data")); (err == nil) != passes {
				t.Errorf("%s: %v", answer, err)
			}
		}
	})
}

func TestKeysOfTheEnvironmentAreGivenUpAfterAFewRefusals(t *testing.T) {
	const outage = 5
	requests := 0
	p := openOn(t, Options{transport: direct(func(w http.ResponseWriter, _ *http.Request) {
		if requests++; requests <= outage {
			refuse(w, http.StatusServiceUnavailable, "SlowDown")
			return
		}
		refuse(w, http.StatusBadRequest, "ExpiredToken")
	})}, nil)
	waittest.InVirtualTime(t, func(t *testing.T) {
		if err := p.WriteFile(t.Context(), "f", nil); requests != outage+firstAttempts || !strings.Contains(fmt.Sprint(err), "refuses the credentials") {
			t.Errorf("after %d requests: %v", requests, err)
		}
	})
}

func TestThePatienceGrowsWithTheWork(t *testing.T) {
	for _, c := range []struct{ flag, worked, waits time.Duration }{
		{0, time.Second, minPatience}, {0, 40 * time.Minute, 40 * time.Minute}, {0, 6 * time.Hour, maxPatience}, {3 * time.Hour, time.Second, 3 * time.Hour},
	} {
		var said warnings
		var down time.Time
		p := openOn(t, Options{Patience: c.flag, Terminal: &said, transport: direct(func(w http.ResponseWriter, r *http.Request) {
			if down.IsZero() { // The first listing takes all the time of the work.
				time.Sleep(c.worked) // in simulated time
				down = time.Now()
				io.WriteString(w, "<ListBucketResult></ListBucketResult>")
			} else if r.Method != http.MethodDelete {
				refuse(w, http.StatusServiceUnavailable, "ServiceUnavailable")
			} else {
				w.WriteHeader(http.StatusNoContent)
			}
		})}, nil)
		waittest.InVirtualTime(t, func(t *testing.T) {
			_, err := backup.Create(t.Context(), nil, p, backup.Options{}, new(bulk.Progress))
			if waited := time.Since(down); waited < c.waits || waited > c.waits+time.Minute || !strings.Contains(fmt.Sprint(err), "--s3-patience") {
				t.Errorf("%+v: after %v: %v", c, waited, err)
			}
			if len(said) < int(c.waits/time.Minute) || len(said) > int(c.waits/warnEvery) || !strings.Contains(said[0], "waiting for S3") {
				t.Errorf("%+v: %d warnings", c, len(said))
			}
		})
	}
}

func TestTheWaitsOfOneOutageDoNotAddUp(t *testing.T) {
	p := openOn(t, Options{transport: direct(func(w http.ResponseWriter, _ *http.Request) { refuse(w, http.StatusServiceUnavailable, "SlowDown") })}, nil)
	waittest.InVirtualTime(t, func(t *testing.T) {
		began := time.Now()
		for range 5 {
			p.WriteFile(t.Context(), "f", nil)
		}
		if waited := time.Since(began); waited < shortPatience || waited > 2*shortPatience {
			t.Errorf("five requests have waited for %v", waited)
		}
	})
}

func TestAnOldFailureDoesNotShortenThePatience(t *testing.T) {
	var upAt time.Time
	p := openOn(t, Options{Patience: 10 * time.Minute, transport: direct(func(w http.ResponseWriter, _ *http.Request) {
		if time.Now().Before(upAt) {
			refuse(w, http.StatusServiceUnavailable, "ServiceUnavailable")
		}
	})}, nil)
	waittest.InVirtualTime(t, func(t *testing.T) {
		upAt = time.Now().Add(time.Hour)
		brief, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if err := p.WriteFile(brief, "f", nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
		time.Sleep(time.Until(upAt) - 5*time.Minute) // in simulated time
		if err := p.WriteFile(t.Context(), "f", nil); err != nil {
			t.Error(err)
		}
	})
}

func TestKeysThatNeverWorkedAreGivenUpDespiteAnyPatience(t *testing.T) {
	withProfile(t, someKeys)
	requests := 0
	server := direct(func(w http.ResponseWriter, _ *http.Request) {
		requests++
		refuse(w, http.StatusForbidden, "InvalidAccessKeyId")
	})
	p, err := Open("s3://bucket/b", Options{Endpoint: "127.0.0.1:1", Region: "here", Patience: time.Hour, transport: server})
	if err != nil {
		t.Fatal(err)
	}
	waittest.InVirtualTime(t, func(t *testing.T) {
		if err := p.WriteFile(t.Context(), "f", nil); requests != firstAttempts || !strings.Contains(fmt.Sprint(err), "refuses the credentials") {
			t.Errorf("after %d requests: %v", requests, err)
		}
	})
}
