package chart

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"syscall"
	"testing"
	"time"
)

// A cloud replaces nodes with local disks like this: it evicts a pod as soon as the disruption budget
// allows, and goes on even if the stop hook fails.
func TestAllDisksAreReplacedInTurnWithoutACommand(t *testing.T) {
	const hookWaits = 5 * time.Second
	isolatedAtOnce(t, func(h *host) {
		k, app := install(h, fmt.Sprint("--set=pd.replicas=1,store.config.snapshot-bytes-per-second=1048576,store.stopWaitSeconds=", hookWaits.Seconds()))
		router := k.endpoint("miruvor-router-0")
		values := map[string]string{}
		for i := range 128 {
			url, value := fmt.Sprint("https://", router, "/v1/kv/large-", i), make([]byte, 256<<10)
			rand.Read(value)
			values[url] = string(value)
			_, err := app.do(http.MethodPut, url, values[url])
			check(t, err)
		}
		stopWriting := app.keepWriting(t, router)
		defer stopWriting()

		for _, name := range []string{"miruvor-store-0", "miruvor-store-1", "miruvor-store-2"} {
			if p := k.pods[name]; p.prints("", p.spec.Lifecycle.PreStop.Exec.Command...) != nil {
				t.Errorf("all pods were ready, but the shards could not spare %s", name)
			}
			k.signalPod(name, syscall.SIGTERM)
			check(t, os.RemoveAll(k.claim(name)))
			k.startMissing()
			took := time.Since(k.pods[name].started)
			t.Logf("%s was ready after %v", name, took)
			if took < 3*hookWaits { // the rebuild may begin only after 5 s
				t.Errorf("%s was ready before it could have its data", name)
			}
		}

		keys := stopWriting()
		for url, want := range values {
			if got, err := app.do(http.MethodGet, url, ""); got != want {
				t.Fatalf("safety violation: %s has %d other bytes: %v", url, len(got), err)
			}
		}
		for _, key := range keys {
			app.expectKey(t, router, key)
		}
		k.pods["miruvor-pd-0"].awaitHealth()
	})
}

// The update goes from the last pod to the first, and waits until each is ready.
func TestAnUpdateReachesTheStoresThatItRepairs(t *testing.T) {
	isolated(t, func(h *host) {
		k, app := install(h, "--set=pd.replicas=1")
		for _, name := range []string{"miruvor-store-0", "miruvor-store-1", "miruvor-store-2"} {
			k.signalPod(name, syscall.SIGKILL)
		}
		for _, ordinal := range []int{2, 1, 0} {
			p := k.startPod("miruvor-store", ordinal)
			h.until(p.name+" is ready", func() error { return p.probe(p.spec.ReadinessProbe) })
		}
		app.expectKey(t, k.endpoint("miruvor-router-0"), "greeting")
	})
}
