package daemons

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// mishap is something that happens to the locations of the backups. It lasts from before an event of the primary until
// "end" is called, and calls "struck" whenever it has had an effect.
type mishap struct {
	name  string
	begin func(c *crossing, struck func()) (end func())
}

func bucketMishaps() []mishap {
	return []mishap{
		{"a second backup process", secondFollower},
		{"mistaken writers", mistakenWriters},
		{"a cleaned location", cleanedLocation},
		{"late uploads", lateUploads},
		{"lost uploads", lostUploads},
		{"removed files", removedFiles},
		{"errors of a proxy", proxyErrors},
		{"a proxy's 404 for new files", hideNewFiles(func(w http.ResponseWriter) { http.NotFound(w, nil) })},
		{"NoSuchKey for new files", hideNewFiles(answerNoSuchKey)},
	}
}

// secondFollower starts a spare, and delays every third delta for so long that the other process takes over.
func secondFollower(c *crossing, struck func()) (end func()) {
	followers := shuffled(c.random, []func(){c.stopFollower, c.supervise(c.primary.cluster, followCommand)})
	slow, delay := c.everyNthKey(3), 4*time.Second+c.within(4*time.Second)
	heal := c.bucket.intercept(func(_ http.ResponseWriter, r request) bool {
		if r.method == http.MethodPut && deltaManifest.MatchString(r.key) && slow(r.key) {
			struck()
			time.Sleep(delay) // in virtual time
		}
		return false
	})
	return func() {
		heal()
		followers[0]()
		c.stopFollower = followers[1]
	}
}

// mistakenWriters aims a single backup and another cluster's backup process at the continuous backup, and a backup process
// at a single backup.
func mistakenWriters(c *crossing, struck func()) (end func()) {
	stranger := c.newCluster("")
	stopStranger := c.supervise(stranger, followCommand)
	<-c.create(chainLocation).ended
	<-c.create(c.nightly).ended
	stopFollower := c.supervise(c.primary.cluster, "backup follow --every 1s "+urlOf(c.nightly))
	struck()
	return func() {
		stopFollower()
		stopStranger()
		stranger.stop()
	}
}

// cleanedLocation removes the files of a single backup that waits for the answer to an upload, as a job may that takes it
// for dead. With half of the seeds, the round's own backup then runs in that location.
func cleanedLocation(c *crossing, struck func()) (end func()) {
	location, arrived := c.nightly, make(chan struct{})
	waiting, release := context.WithCancel(c.t.Context())
	var seen atomic.Bool
	heal := c.bucket.intercept(func(w http.ResponseWriter, r request) bool {
		if r.method != http.MethodPut || !strings.HasPrefix(r.key, location+"/part-") || seen.Swap(true) {
			return false
		}
		c.bucket.put(r.key, r.body)
		close(arrived)
		<-waiting.Done()
		acknowledge(w)
		return true
	})
	first := c.create(location)
	select {
	case <-arrived:
		c.bucket.lose(c.bucket.keys(location + "/")...)
		struck()
	case <-first.ended:
	}
	if c.random.IntN(2) == 0 {
		c.write()
		<-c.create(location).ended
	}
	release()
	<-first.ended
	return heal
}

// lateUploads answers each upload of some files with a gateway's timeout, and stores them later. Some writers give up before.
func lateUploads(c *crossing, struck func()) (end func()) {
	late, delay, failsFor := c.everyNthKey(3+c.random.IntN(4)), c.within(12*time.Second), c.within(10*time.Second)
	var attempts sync.Map
	return c.bucket.intercept(func(w http.ResponseWriter, r request) bool {
		if r.method != http.MethodPut || !late(r.key) {
			return false
		}
		if first, _ := attempts.LoadOrStore(r.key, time.Now()); time.Since(first.(time.Time)) > failsFor {
			return false
		}
		struck()
		time.AfterFunc(delay, func() { c.bucket.put(r.key, r.body) })
		http.Error(w, "Gateway Timeout", http.StatusGatewayTimeout)
		return true
	})
}

// lostUploads acknowledges some files, and does not store them.
func lostUploads(c *crossing, struck func()) (end func()) {
	lost := c.everyNthKey(3 + c.random.IntN(6))
	return c.bucket.intercept(func(w http.ResponseWriter, r request) bool {
		if r.method != http.MethodPut || !lost(r.key) {
			return false
		}
		struck()
		c.logf("the upload of %s is lost", r.key)
		acknowledge(w)
		return true
	})
}

// removedFiles removes something every two seconds: one of the newest files of the continuous backup, the manifest of its
// newest base, any file or directory of it, or a file of a complete single backup.
func removedFiles(c *crossing, struck func()) (end func()) {
	ctx, end := context.WithCancel(c.t.Context())
	random, nightly := rand.New(rand.NewPCG(c.random.Uint64(), 0)), c.nightly
	c.background.Go(func() {
		for pause(ctx, 2*time.Second) == nil {
			keys := c.bucket.keys(chainLocation + "/")
			switch kind := random.IntN(8); {
			case len(keys) == 0:
				continue
			case kind < 3:
				keys = []string{keys[max(0, len(keys)-1-random.IntN(4))]}
			case kind < 5:
				keys = lastWithSuffix(keys, manifestName)
			case kind == 5:
				keys = c.bucket.keys(path.Dir(keys[random.IntN(len(keys))]) + "/")
			default:
				if _, complete := c.bucket.get(path.Join(nightly, manifestName)); complete && kind == 6 {
					keys = c.bucket.keys(nightly + "/")
				}
				keys = []string{keys[random.IntN(len(keys))]}
			}
			struck()
			c.logf("%d files are removed: %.200s", len(keys), strings.Join(keys, " "))
			c.bucket.lose(keys...)
		}
	})
	return end
}

func lastWithSuffix(keys []string, suffix string) (last []string) {
	for _, key := range keys {
		if strings.HasSuffix(key, suffix) {
			last = []string{key}
		}
	}
	return last
}

// proxyErrors answers some requests with the page of a proxy that has no route to the bucket, or wants a login.
func proxyErrors(c *crossing, struck func()) (end func()) {
	statuses := shuffled(c.random, []int{http.StatusNotFound, http.StatusNotFound, http.StatusForbidden, http.StatusBadGateway, http.StatusOK})
	every := 7 + c.random.Int64N(20)
	var requests atomic.Int64
	return c.bucket.intercept(func(w http.ResponseWriter, r request) bool {
		n := requests.Add(1)
		status := statuses[n/every%int64(len(statuses))]
		if n%every != 0 || (status == http.StatusOK && r.method != http.MethodGet) {
			return false
		}
		struck()
		w.WriteHeader(status)
		fmt.Fprintf(w, "<html><body><h1>%s</h1></body></html>\n", http.StatusText(status))
		return true
	})
}

// hideNewFiles is a cache that has not learnt of the files of the last seconds. Listings have them.
func hideNewFiles(answer func(http.ResponseWriter)) func(*crossing, func()) func() {
	return func(c *crossing, struck func()) (end func()) {
		return c.bucket.intercept(func(w http.ResponseWriter, r request) bool {
			found, exists := c.bucket.get(r.key)
			if r.method != http.MethodGet || !exists || time.Since(found.stored) > 2*time.Second {
				return false
			}
			struck()
			answer(w)
			return true
		})
	}
}

// everyNthKey returns a function that selects every nth key that it has not seen before, and that key each time again. It
// begins with one of the first two, and is safe for concurrent use.
func (c *crossing) everyNthKey(n int) func(key string) bool {
	var mu sync.Mutex
	numbers, first := map[string]int{}, c.random.IntN(2)
	return func(key string) bool {
		mu.Lock()
		defer mu.Unlock()
		if _, seen := numbers[key]; !seen {
			numbers[key] = len(numbers)
		}
		return numbers[key]%n == first
	}
}
