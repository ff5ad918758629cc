package chart

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	core "k8s.io/api/core/v1"
)

const preflightJob = "preflight"

// upgrade renders the next revision of a release that was installed with small.
func (k *kubelet) upgrade(flags ...string) release {
	next := render(k.t, installed(k.t, k.release, append([]string{small}, flags...)...)...)
	next.secrets["miruvor-admin"] = k.secrets["miruvor-admin"] // it stays from the installation
	return next
}

// withoutDaemons lets a test of the job's other checks run no pods. Without the routers' profile, the job expects none.
func (k *kubelet) withoutDaemons(r release) {
	k.release = r
	delete(k.configs, "miruvor-router")
}

func (k *kubelet) expectAllowed(flags ...string) release {
	k.t.Helper()
	next := k.upgrade(flags...)
	k.expectRefusals(next)
	return next
}

// expectRefusals runs the hook of an upgrade or rollback to target. Each wanted text is a part of
// one refusal, in their order. Without any, the hook must succeed.
func (k *kubelet) expectRefusals(target release, want ...string) {
	k.t.Helper()
	out, err := k.runJob(target.jobs[preflightJob])
	got := strings.Split(out, "refused: ")[1:]
	if (err != nil) != (len(want) > 0) || !slices.EqualFunc(got, want, strings.Contains) {
		k.t.Errorf("want the refusals %q, got %v:\n%s", want, err, out)
	}
}

func TestThePreflightJobGuardsUpgradesAndRollbacks(t *testing.T) {
	t.Parallel()
	r := render(t, custom)
	job := r.jobs[preflightJob]
	if events := job.Annotations["helm.sh/hook"]; events != "pre-upgrade,pre-rollback" {
		t.Errorf("the job runs at %q", events)
	}
	if selects(r.services["miruvor"].Spec.Selector, job.Spec.Template.Labels) {
		t.Error("the clients' service selects the job")
	}
	if jobs := render(t, "--set=preflight.enabled=false").jobs; len(jobs) != 0 {
		t.Error("preflight.enabled=false leaves the job")
	}
	if jobs := render(t, "--set=preflight=null").jobs; len(jobs) != 1 {
		t.Error("the reused values of an older chart turn the job off")
	}
}

func TestNoPodIsStoppedWhileAnEarlierOneIsDown(t *testing.T) {
	isolated(t, func(h *host) {
		k, _ := install(h)
		k.expectAllowed("--set=image.tag=next")
		first := []string{"miruvor-pd-0", "miruvor-store-0", "miruvor-router-0"}
		for _, name := range first {
			k.signalPod(name, syscall.SIGTERM)
		}
		for _, name := range []string{"miruvor-pd-1", "miruvor-pd-2", "miruvor-router-1"} {
			p := k.pods[name]
			h.until(name+" is ready", func() error { return p.probe(p.spec.ReadinessProbe) })
		}

		routerRefusal := "miruvor-router-1 would stop while miruvor-router-0 is not ready"
		all := []string{"miruvor-pd-1 would stop", "miruvor-store-1 would stop", routerRefusal}
		k.expectRefusals(k.upgrade("--set=router.replicas=1"), routerRefusal)
		k.expectAllowed("--set=store.replicas=4,router.replicas=3,tls.days=900")

		failed := k.upgrade("--set=image.tag=next")
		k.configs = failed.configs // Helm has applied these, and failed at the StatefulSets
		k.expectRefusals(failed, all...)

		delete(k.configs, "miruvor-running") // a lost record turns no check off
		k.expectRefusals(k.upgrade("--set=image.tag=next"), all...)
	})
}

func TestAWrongConfigurationIsRefusedBeforeAnyPodStops(t *testing.T) {
	isolated(t, func(h *host) {
		k := &kubelet{host: h}
		for _, component := range []string{"pd", "store", "router"} {
			k.expectRefusals(render(t, "--set="+component+".config.log-formt=json"), `unknown key "log-formt"`)
			k.expectRefusals(render(t, "--set="+component+".config.log-level=loud"), "miruvor-"+component+" would not start")
		}
		k.expectRefusals(render(t, custom))
		k.expectRefusals(render(t, "--set-literal=router.config.audit-log=/data/${POD}.log"))

		k.withoutDaemons(render(t, small))
		k.secrets["miruvor-tls"].Data["tls.key"] = []byte("damaged")
		k.expectAllowed("--set=tls.days=900")
	})
}

func TestFullDisksLeaveStoresReadyAndAllowAnUpdate(t *testing.T) {
	isolated(t, func(h *host) {
		const few = "--set=pd.replicas=1,router.replicas=1"
		k := &kubelet{h, render(t, small, few), map[string]*pod{}}
		stores := []string{"miruvor-store-0", "miruvor-store-1", "miruvor-store-2"}
		for _, name := range stores {
			h.sh(`mount -t tmpfs -o size=256m tmpfs "$1"`, k.claim(name))
		}
		k.startMissing()
		driver := k.pods["miruvor-pd-0"]
		check(t, driver.prints("", "miructl", "kv", "put", "k", "v", "--timeout=1m"))
		for _, name := range stores {
			h.sh(`fallocate -l $(($(df -m --output=avail "$1" | tail -1) - 100))M "$1/filler"`, k.claim(name))
			h.until(name+" is low on space", func() error { return k.pods[name].logs("disk_low") })
		}
		k.startMissing()
		k.expectRefusals(k.upgrade(few, "--set=store.config.log-formt=json"), "unknown key")
		k.release = k.expectAllowed(few, "--set=store.config.log-format=json")
		for _, name := range slices.Backward(stores) {
			k.deletePod(name)
			k.startMissing()
		}
		check(t, driver.prints("v", "miructl", "kv", "get", "k", "--timeout=1m"))
	})
}

func TestUnreadyStoresAreStoppedTogetherOnlyIfTheyDoNotServe(t *testing.T) {
	isolated(t, func(h *host) {
		const few, change = "--set=pd.replicas=1,router.replicas=1", "--set=store.config.log-format=json"
		k, _ := install(h, few)
		startEmpty := func(reason string) {
			for _, ordinal := range []int{1, 2} {
				name := fmt.Sprint("miruvor-store-", ordinal)
				k.signalPod(name, syscall.SIGKILL)
				check(t, os.RemoveAll(k.claim(name)))
			}
			for _, p := range []*pod{k.startPod("miruvor-store", 1), k.startPod("miruvor-store", 2)} {
				h.until(p.name+" says "+reason, func() error {
					if answer := fmt.Sprint(p.probe(p.spec.ReadinessProbe)); !strings.Contains(answer, reason) {
						return errors.New(answer)
					}
					return nil
				})
			}
		}
		startEmpty("in place of store")
		k.expectRefusals(k.upgrade(few, change), "miruvor-store-1 miruvor-store-2 serve but are not ready")
		k.expectAllowed(few, "--set=store.replicas=5,pd.config.log-format=json")

		k.signalPod("miruvor-pd-0", syscall.SIGKILL)
		startEmpty("waiting for a placement driver")
		k.expectRefusals(k.upgrade(few, change), "no pod of miruvor-pd answers") // and nothing about the stores
	})
}

func TestStoresThatAreAllDownCanBeRepaired(t *testing.T) {
	isolated(t, func(h *host) {
		const few = "--set=pd.replicas=1,router.replicas=1"
		k, _ := install(h, few)
		next := k.upgrade(few, "--set=store.cpu=900m")
		for ordinal := range 3 { // as a network policy does
			h.sh(`ip -n $1 rule add ipproto tcp sport 7611 blackhole`, k.pods[fmt.Sprint("miruvor-store-", ordinal)].ip)
		}
		k.expectRefusals(next, "no pod of miruvor-store answers")

		for ordinal := range 3 {
			k.signalPod(fmt.Sprint("miruvor-store-", ordinal), syscall.SIGKILL)
		}
		h.until("the driver misses all stores", func() error {
			return k.pods["miruvor-pd-0"].prints("3", "sh", "-c", "miructl store ls | grep -c disconnected")
		})
		k.expectRefusals(next)
	})
}

// No pod runs, which to the job looks like a network policy that hides them all.
func TestNoPodIsStoppedIfTheJobReachesNone(t *testing.T) {
	isolated(t, func(h *host) {
		k := &kubelet{host: h, release: render(t, small)}
		// Even the same values may restart pods, if an earlier upgrade has failed.
		k.expectRefusals(k.upgrade(), "no pod of miruvor-pd answers", "no pod of miruvor-store answers", "reach their port 7403")
	})
}

// The first store stays pending, as on a node with too few cores.
func TestAClusterThatHasNeverServedCanBeChanged(t *testing.T) {
	isolated(t, func(h *host) {
		const few = "--set=pd.replicas=1,router.replicas=1"
		k := &kubelet{h, render(t, small, few), map[string]*pod{}}
		k.startPod("miruvor-pd", 0)
		store := k.startPod("miruvor-store", 1)
		h.until("the second store is ready", func() error { return store.probe(store.spec.ReadinessProbe) })
		k.expectAllowed(few, "--set=store.cpu=100m")
	})
}

func TestAnUpdateThatBrokeTheLastPodsCanBeRolledBack(t *testing.T) {
	isolated(t, func(h *host) {
		k, _ := install(h, "--set=pd.replicas=1")
		previous := k.release
		k.release = k.upgrade("--set=pd.replicas=1,image.tag=broken")
		k.deletePod("miruvor-store-2")
		k.deletePod("miruvor-router-1")
		k.expectRefusals(previous)
	})
}

func TestOnlyDrainedStoresAreRemoved(t *testing.T) {
	isolated(t, func(h *host) {
		k, _ := install(h, "--set=pd.replicas=1")
		previous := k.release
		k.release = k.upgrade("--set=pd.replicas=1,store.replicas=4")
		k.startMissing()
		driver := k.pods["miruvor-pd-0"]
		awaitReplicas := func(condition string) {
			script := `set -- $(miructl store ls | grep store-3); test "$5" ` + condition
			h.until("the replicas of the new store are "+condition, func() error { return driver.prints("", "sh", "-c", script) })
		}
		awaitReplicas("-gt 0")
		id := k.storeID("miruvor-store-3")
		refusal := fmt.Sprintf("miruvor-store-3 would be removed while it holds replicas: run miructl store drain %s,", id)
		k.expectRefusals(previous, refusal)

		k.signalPod("miruvor-store-3", syscall.SIGKILL)
		k.expectRefusals(previous, refusal)
		k.configs = previous.configs // as if kubectl scale had added the store
		k.expectRefusals(previous, refusal)
		k.startMissing()
		k.expectRefusals(previous, refusal)

		check(t, driver.prints("", "miructl", "store", "drain", id))
		awaitReplicas("-eq 0")
		k.expectRefusals(previous)

		k.signalPod("miruvor-pd-0", syscall.SIGKILL)
		k.expectRefusals(previous, "no pod of miruvor-pd answers", "no placement driver says whether it is empty")
	})
}

func TestARollbackRestoresNoOutdatedCertificate(t *testing.T) {
	isolated(t, func(h *host) {
		k := &kubelet{host: h}
		k.withoutDaemons(render(t, small))
		previous := k.release
		k.withoutDaemons(k.expectAllowed("--set=tls.days=900"))
		k.expectRefusals(previous)

		overdue(previous)
		k.expectRefusals(previous, "due for renewal on 2020-01-01")
		k.expectRefusals(render(t, small), "another authority")

		k.release = previous
		k.expectRefusals(previous) // the certificate stays as it is
	})
}

func TestARefusedRollbackNamesTheCommandThatCancelsIt(t *testing.T) {
	isolated(t, func(h *host) {
		k := &kubelet{host: h}
		k.withoutDaemons(render(t))
		target := render(t).jobs[preflightJob] // revision 1, with another authority
		for running, want := range map[string]bool{"1": false, "7": true} {
			k.configs["miruvor-running"].Data["revision"] = running
			if out, err := k.runJob(target); err == nil || strings.Contains(out, "helm rollback miruvor "+running) != want {
				t.Errorf("while revision %s runs: %v\n%s", running, err, out)
			}
		}
	})
}

// overdue makes a revision look as if it was rendered years ago.
func overdue(r release) {
	env := r.jobs[preflightJob].Spec.Template.Spec.Containers[0].Env
	i := slices.IndexFunc(env, func(e core.EnvVar) bool { return e.Name == "RENEW_AFTER" })
	env[i].Value = "2020-01-01"
}

func TestThePreflightJobPassesBeforeTheFirstInstallation(t *testing.T) {
	isolated(t, func(h *host) {
		k := &kubelet{host: h}
		k.expectRefusals(renderTemplate(t))
	})
}
