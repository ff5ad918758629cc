package s3

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/tools/miructl/backup"
)

func TestAListingStartsAtANameAndRetriesSinglePages(t *testing.T) {
	var keys []string
	for i := range 3 * pageNames {
		keys = append(keys, fmt.Sprintf("b/%04d", i))
	}
	var requests atomic.Int32
	p := openOn(t, Options{}, func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) == 3 {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		first, _ := slices.BinarySearch(keys, cmp.Or(r.FormValue("continuation-token"), r.FormValue("start-after"))+"\x00")
		end := min(first+pageNames, len(keys))
		fmt.Fprintf(w, "<ListBucketResult><IsTruncated>%v</IsTruncated><NextContinuationToken>%s</NextContinuationToken>", end < len(keys), keys[end-1])
		for _, key := range keys[first:end] {
			fmt.Fprintf(w, "<Contents><Key>%s</Key></Contents>", key)
		}
		fmt.Fprint(w, "</ListBucketResult>")
	})
	sizes, err := p.List(t.Context(), func(string) bool { return true })
	if err != nil || len(sizes) != len(keys) || requests.Load() != 4 {
		t.Errorf("three pages and a failure: %d names in %d requests, %v", len(sizes), requests.Load(), err)
	}
	names, more, err := p.NamesAfter(t.Context(), "1499")
	if err != nil || !more || slices.Min(names) != "1500" || requests.Load() != 5 {
		t.Errorf("one more page: %d names after %d requests, %v", len(names), requests.Load(), err)
	}
}

func TestConcurrentRequestsKeepTheirConnections(t *testing.T) {
	var (
		mu      sync.Mutex
		clients = map[string]bool{}
		arrived sync.WaitGroup
	)
	p := openOn(t, Options{}, func(_ http.ResponseWriter, r *http.Request) {
		arrived.Done()
		arrived.Wait()
		mu.Lock()
		defer mu.Unlock()
		clients[r.RemoteAddr] = true
	})
	for range 4 {
		var round sync.WaitGroup
		mu.Lock()
		arrived.Add(backup.ReadsAtOnce)
		mu.Unlock()
		for range backup.ReadsAtOnce {
			round.Go(func() {
				if err := p.WriteFile(t.Context(), "f", nil); err != nil {
					t.Error(err)
				}
			})
		}
		round.Wait()
	}
	mu.Lock()
	defer mu.Unlock()
	if len(clients) > 2*backup.ReadsAtOnce {
		t.Errorf("four rounds took %d connections", len(clients))
	}
}
