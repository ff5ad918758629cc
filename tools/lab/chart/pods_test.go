package chart

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
)

// Go caches /etc/hosts for 5 s, which stands in for the cache of a cluster's DNS.
const small = "--set=shards=4,dnsCacheSeconds=5,store.memory=512Mi,router.replicas=2"

const logLost = "log lost; rejoining"

// install starts a release, and returns a client that has written the key greeting.
func install(h *host, flags ...string) (*kubelet, client) {
	k := &kubelet{h, render(h.t, append([]string{small}, flags...)...), map[string]*pod{}}
	k.startMissing()
	k.pods["miruvor-pd-0"].awaitHealth()
	check(h.t, k.pods["miruvor-pd-0"].prints("", "miructl", "kv", "put", "greeting", "greeting", "--timeout=1m"))
	return k, newClient("miruvor.db.svc", k.secrets["miruvor-tls"].Data["ca.crt"], k.secrets["miruvor-admin"].Data["password"])
}

func (k *kubelet) storeID(pod string) string {
	id, err := k.pods["miruvor-pd-0"].command("sh", "-c", `set -- $(miructl store ls | grep "$0"); printf $1`, pod).Output()
	check(k.t, err)
	return string(id)
}

func TestPodsWithoutAQuorumAreAliveAndCanStop(t *testing.T) {
	isolated(t, func(h *host) {
		k := &kubelet{h, render(t, "--set=dnsCacheSeconds=0"), map[string]*pod{}}
		for _, name := range setNames {
			p := k.startPod(name, 0)
			h.until(name+" is alive", func() error { return p.probe(p.spec.LivenessProbe) })
			if p.probe(p.spec.ReadinessProbe) == nil {
				t.Errorf("%s is ready", name)
			}
		}
		store := k.pods["miruvor-store-0"]
		if err := store.prints("", store.spec.Lifecycle.PreStop.Exec.Command...); err == nil || !strings.Contains(err.Error(), "exit status 5") {
			t.Errorf("the stop hook: %v", err)
		}
	})
}

func TestARollingUpdateFailsNoWrite(t *testing.T) {
	isolated(t, func(h *host) {
		k, app := install(h, "--set=etcd.enabled=true,etcd.namespace=k8s")
		expectClusterCheckToPass(k)
		check(t, k.pods["miruvor-pd-0"].prints("", "sh", "-ec", `status=$(miructl cluster status); ! echo "$status" | grep -E '^[^!].{150}'`))
		router := k.endpoint("miruvor-router-0")
		app.expectPasswordRequired(t, router)
		offer := fromFile(t, "deploy/helm/miruvor/templates/NOTES.txt", `pd-0 -- (miructl namespace .*)`)
		check(t, k.pods["miruvor-pd-0"].prints("user app with a token", strings.Fields(offer+" --timeout=1m")...))
		stopWriting := app.keepWriting(t, router)
		defer stopWriting()

		k.deletePod("miruvor-router-1")
		for _, ordinal := range []string{"2", "1", "0"} {
			k.deletePod("miruvor-pd-" + ordinal)
			k.deletePod("miruvor-store-" + ordinal)
			k.startMissing()
		}
		keys := stopWriting()
		k.pods["miruvor-pd-0"].awaitHealth()
		for _, key := range keys {
			app.expectKey(t, k.endpoint("miruvor-router-1"), key)
		}
		for name, p := range k.pods {
			if strings.Contains(p.output(), logLost) {
				t.Errorf("%s did not resume from the saved tail of its log", name)
			}
		}
		awaitRouterPeers(k)
	})
}

func expectClusterCheckToPass(k *kubelet) {
	driver := k.pods["miruvor-pd-0"]
	for _, id := range []string{"1", "2", "3"} {
		check(k.t, driver.prints("", "miructl", "store", "label", id, "zone=z"+id, "--timeout=1m"))
	}
	check(k.t, driver.prints("", "miructl", "namespace", "create", "k8s", "--etcd", "--timeout=1m"))
	// The line has no remark only if the names in the list of members resolve, and the certificate has them.
	check(k.t, driver.prints("2 routers serve 1 etcd\n", "miructl", "cluster", "check", "--accept=backup", "--wait=3m"))
}

func awaitRouterPeers(k *kubelet) {
	for _, name := range []string{"miruvor-router-0", "miruvor-router-1"} {
		k.until(name+" reaches the other router", func() error {
			metrics, err := client{}.do(http.MethodGet, "http://"+k.pods[name].ip+":7403/metrics", "")
			if err == nil && !strings.Contains(metrics, "\nmiruvor_router_pubsub_peers 1\n") {
				return errors.New("miruvor_router_pubsub_peers is not 1")
			}
			return err
		})
	}
}

func TestTheStopHookWaitsForAStoreThatLostItsLog(t *testing.T) {
	isolated(t, func(h *host) {
		k, app := install(h, "--set=pd.replicas=1")
		k.signalPod("miruvor-store-2", syscall.SIGKILL)
		next := k.pods["miruvor-store-1"]
		h.until("the loss is noticed", func() error {
			return next.prints("must not be stopped", "sh", "-c", `! miructl store ok-to-stop "$ADDRESS"`)
		})
		_, awaitHook := startWaitingHook(t, next)

		k.startMissing()
		awaitHook()
		if !strings.Contains(k.pods["miruvor-store-2"].output(), logLost) {
			t.Error("the killed pod kept its log")
		}
		k.signalPod("miruvor-store-1", syscall.SIGTERM)
		for i := range 20 {
			check(t, app.put(k.endpoint("miruvor-router-0"), fmt.Sprint("key-", i)))
		}
	})
}

func TestTheStopHooksLetOneStoreStopAtATime(t *testing.T) {
	isolated(t, func(h *host) {
		k, _ := install(h, "--set=pd.replicas=1")
		first, second := k.pods["miruvor-store-2"], k.pods["miruvor-store-1"]
		check(t, first.prints("No other store may stop", first.spec.Lifecycle.PreStop.Exec.Command...))
		reason, awaitHook := startWaitingHook(t, second)
		if !strings.Contains(reason, "holds the grant") {
			t.Errorf("the second hook waits for another reason: %s", reason)
		}

		k.signalPod("miruvor-store-2", syscall.SIGTERM)
		k.startMissing()
		awaitHook()
	})
}

// startWaitingHook returns why a pod's stop hook waits, and a function that awaits its success.
func startWaitingHook(t *testing.T, p *pod) (reason string, await func()) {
	hook := p.command(p.spec.Lifecycle.PreStop.Exec.Command...)
	output, err := hook.StderrPipe()
	check(t, err)
	check(t, hook.Start())
	reason, _ = bufio.NewReader(output).ReadString('\n')
	if !strings.HasPrefix(reason, "waiting:") {
		t.Fatalf("the hook does not wait: %q", reason)
	}
	return reason, func() {
		_, _ = io.Copy(io.Discard, output)
		check(t, hook.Wait())
	}
}

func TestDataSurvivesTheLossOfAllPods(t *testing.T) {
	t.Parallel()
	for _, log := range []string{"memory", "disk"} {
		t.Run(log, func(t *testing.T) {
			isolated(t, func(h *host) {
				k, app := install(h, "--set=raft.log="+log)
				for name := range k.pods {
					k.signalPod(name, syscall.SIGKILL)
				}
				k.startMissing()
				h.until("a write succeeds", func() error { return app.put(k.endpoint("miruvor-router-0"), "again") })
				app.expectKey(t, k.endpoint("miruvor-router-0"), "greeting")
			})
		})
	}
}

func TestADriverWithAnEmptyVolumeJoins(t *testing.T) {
	isolated(t, func(h *host) {
		k, _ := install(h)
		// The second driver can join only if the first one votes.
		for _, name := range []string{"miruvor-pd-0", "miruvor-pd-2"} {
			k.signalPod(name, syscall.SIGKILL)
			check(t, os.RemoveAll(k.claim(name)))
			k.startMissing()
		}
		k.pods["miruvor-pd-0"].awaitHealth()
	})
}
