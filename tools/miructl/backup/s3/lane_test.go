package s3

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// fileBytes is smaller than a data file, so the paths of these tests are slower in proportion.
const fileBytes = queuedUploadBytes

// slowPath is a proxy that buffers whole files, before a link that all its connections share.
type slowPath struct {
	// perFile is the time in which the link carries one file.
	perFile time.Duration
	// finishes says that the proxy goes on after its client has left, as a tunnel does.
	finishes bool
	// The proxy ends a request after givesUp, unless that is zero. It answers with 504, unless it hangsUp.
	givesUp time.Duration
	hangsUp bool
}

const chunksPerFile = 16

type slowServer struct {
	slowPath
	bucket
	link                 *rate.Limiter
	running, mostRunning atomic.Int32
	handlers             sync.WaitGroup
}

func (s *slowServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.handlers.Add(1)
	defer s.handlers.Done()
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	ctx, chunks := r.Context(), 0
	if strings.Contains(r.URL.Path, "part") {
		chunks = chunksPerFile
	}
	if s.finishes {
		ctx = context.WithoutCancel(ctx)
	}
	running := s.running.Add(1)
	defer s.running.Add(-1)
	s.mostRunning.Store(max(running, s.mostRunning.Load()))
	for began := time.Now(); chunks > 0; chunks-- {
		late := s.givesUp > 0 && time.Since(began) > s.givesUp
		if s.link.Wait(ctx) != nil || (late && s.hangsUp) {
			panic(http.ErrAbortHandler)
		}
		if late {
			w.WriteHeader(http.StatusGatewayTimeout)
			return
		}
	}
	s.bucket.ServeHTTP(w, r)
}

// onSlowPath runs a test in simulated time, with a server that has answered once.
func onSlowPath(t *testing.T, path slowPath, test func(*testing.T, *Prefix, *slowServer, *warnings)) {
	var said warnings
	transport := newTransport(nil, 10*time.Second)
	p := openOn(t, Options{Terminal: &said, Patience: minPatience, transport: transport}, nil)
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := &slowServer{slowPath: path, link: rate.NewLimiter(rate.Every(path.perFile/chunksPerFile), 1)}
		listener, err := nettest.Listen("127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		server := http.Server{Handler: s}
		go server.Serve(listener)
		defer s.handlers.Wait()
		defer server.Close()
		transport.Proxy = nil
		transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return nettest.Dial(ctx, listener.Addr().String())
		}
		if err := p.WriteFile(t.Context(), "claim", nil); err != nil {
			t.Fatal(err)
		}
		test(t, p, s, &said)
	})
}

// transfer uploads or downloads files, six at once.
func transfer(ctx context.Context, p *Prefix, s *slowServer, files int, up bool) error {
	running, ctx := errgroup.WithContext(ctx)
	running.SetLimit(6)
	data := make([]byte, fileBytes)
	for i := range files {
		name := fmt.Sprint("part-", i)
		running.Go(func() error {
			if up {
				return p.WriteFile(ctx, name, data)
			}
			s.objects.Store("b/"+name, data)
			got, err := readAll(ctx, p, name)
			if err == nil && len(got) != fileBytes {
				return fmt.Errorf("%s has %d bytes", name, len(got))
			}
			return err
		})
	}
	return running.Wait()
}

func TestASlowPathCostsOnlyTime(t *testing.T) {
	const files = 12
	for name, path := range map[string]slowPath{
		"a proxy at 2 MB/s":           {perFile: 8 * time.Second},
		"a proxy at 1 MB/s":           {perFile: 17 * time.Second, givesUp: time.Minute},
		"a proxy at 50 kB/s":          {perFile: 335 * time.Second},
		"a tunnel at 0.5 MB/s":        {perFile: 34 * time.Second, finishes: true},
		"a proxy with a timeout":      {perFile: 3 * time.Second, givesUp: 5 * time.Second},
		"a balancer that cuts it off": {perFile: 8 * time.Second, givesUp: 20 * time.Second, hangsUp: true},
	} {
		for _, up := range []bool{true, false} {
			t.Run(fmt.Sprint(name, ", upload ", up), func(t *testing.T) {
				onSlowPath(t, path, func(t *testing.T, p *Prefix, s *slowServer, said *warnings) {
					began, needed := time.Now(), files*path.perFile
					if err := transfer(t.Context(), p, s, files, up); err != nil || time.Since(began) > 2*needed {
						t.Errorf("after %v, of which the link needs %v: %v", time.Since(began), needed, err)
					}
					if path.givesUp == 0 && len(*said) == 0 {
						t.Error("no warning")
					}
					for _, warning := range *said {
						if !strings.Contains(warning, "got no answer for") || !strings.Contains(warning, "raise --timeout") {
							t.Errorf("it warns: %s", warning)
						}
					}
				})
			})
		}
	}
}

func TestALaneWidensOnceThePathIsFastAgain(t *testing.T) {
	onSlowPath(t, slowPath{perFile: 40 * time.Second}, func(t *testing.T, p *Prefix, s *slowServer, _ *warnings) {
		if err := transfer(t.Context(), p, s, 6, true); err != nil {
			t.Fatal(err)
		}
		s.link.SetLimit(chunksPerFile)
		s.mostRunning.Store(0)
		time.Sleep(5 * time.Minute) // in simulated time
		if err := transfer(t.Context(), p, s, 40, true); err != nil || s.mostRunning.Load() < 5 || p.uploads.conditions().wait != 30*time.Second {
			t.Errorf("%d uploads at once, which wait for %v: %v", s.mostRunning.Load(), p.uploads.conditions().wait, err)
		}
	})
}

func TestQuickFilesDoNotUndoWhatSlowOnesNeed(t *testing.T) {
	const files, perFile = 8, 100 * time.Second
	onSlowPath(t, slowPath{perFile: perFile}, func(t *testing.T, p *Prefix, s *slowServer, _ *warnings) {
		began := time.Now()
		for range files {
			if err := errors.Join(transfer(t.Context(), p, s, 1, true), p.WriteFile(t.Context(), "delta", make([]byte, fileBytes))); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took > (files+1)*perFile {
			t.Errorf("it takes %v", took)
		}
	})
}

func TestSmallRequestsDoNotQueueBehindDataFiles(t *testing.T) {
	onSlowPath(t, slowPath{perFile: 50 * time.Second}, func(t *testing.T, p *Prefix, s *slowServer, _ *warnings) {
		var uploads errgroup.Group
		uploads.Go(func() error { return transfer(t.Context(), p, s, 6, true) })
		time.Sleep(time.Minute) // in simulated time
		began := time.Now()
		if err := p.WriteFile(t.Context(), "hold", []byte("data")); err != nil || time.Since(began) > 0 {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
		if err := uploads.Wait(); err != nil {
			t.Error(err)
		}
	})
}

func TestASilentServerIsGivenUp(t *testing.T) {
	onSlowPath(t, slowPath{perFile: 1000 * time.Hour}, func(t *testing.T, p *Prefix, s *slowServer, _ *warnings) {
		began := time.Now()
		err := transfer(t.Context(), p, s, 6, true)
		if took := time.Since(began); !errors.Is(err, ErrUnreachable) || took < minPatience || took > 2*minPatience {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

// silent never answers.
type silent struct{}

func (silent) RoundTrip(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestAServerThatHasNeverAnsweredGetsTwoAttempts(t *testing.T) {
	p := openOn(t, Options{transport: silent{}}, nil)
	waittest.InVirtualTime(t, func(t *testing.T) {
		began := time.Now()
		_, err := backup.Create(t.Context(), nil, p, backup.Options{}, new(bulk.Progress))
		if took := time.Since(began); !strings.Contains(fmt.Sprint(err), "check --s3-endpoint, or raise --timeout") || took > 91*time.Second {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

func TestADownloadMayPauseBetweenReads(t *testing.T) {
	onSlowPath(t, slowPath{perFile: time.Second}, func(t *testing.T, p *Prefix, s *slowServer, _ *warnings) {
		s.objects.Store("b/f", make([]byte, 4*fileBytes))
		file, err := p.Open(t.Context(), "f")
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		file.Read(make([]byte, 1))
		s.objects.Clear()     // A second request would fail.
		time.Sleep(time.Hour) // in simulated time
		if n, err := io.Copy(io.Discard, file); n != 4*fileBytes-1 || err != nil {
			t.Errorf("%d bytes: %v", n, err)
		}
	})
}
