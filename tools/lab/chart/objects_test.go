package chart

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
)

const custom = "--values=testdata/custom.yaml"

func selects(selector, of map[string]string) bool {
	return labels.SelectorFromSet(selector).Matches(labels.Set(of))
}

func TestHelmLintPasses(t *testing.T) {
	t.Parallel()
	if out, err := helm("lint", "--strict", chartDir); err != nil {
		t.Fatal(err, out)
	}
}

func TestEachComponentHasItsOwnBudgetAndSpreadsOverZones(t *testing.T) {
	t.Parallel()
	r := render(t)
	for _, name := range setNames {
		budget := r.budgets[name].Spec
		preferred := r.sets[name].Spec.Template.Spec.Affinity.PodAntiAffinity.PreferredDuringSchedulingIgnoredDuringExecution
		zone := preferred[len(preferred)-1].PodAffinityTerm
		if budget.MaxUnavailable.IntValue() != 1 || zone.TopologyKey != core.LabelTopologyZone {
			t.Errorf("%s has the budget %v and the anti-affinity %v", name, budget, zone)
		}
		if evictsUnready := budget.UnhealthyPodEvictionPolicy != nil; evictsUnready != (name == "miruvor-router") {
			t.Errorf("a drain may always evict the unready pods of %s: %v", name, evictsUnready)
		}
		for other, set := range r.sets {
			for _, selector := range []map[string]string{budget.Selector.MatchLabels, zone.LabelSelector.MatchLabels, r.sets[name].Spec.Selector.MatchLabels} {
				if got := selects(selector, set.Spec.Template.Labels); got != (other == name) {
					t.Errorf("%v of %s selects the pods of %s: %v", selector, name, other, got)
				}
			}
		}
	}
}

func TestAStoreHasAMemoryVolumeBecauseItsLogCanMoveThere(t *testing.T) {
	t.Parallel()
	for _, log := range []string{"", "disk"} {
		pod := render(t, "--set=store.memory=3Gi,raft.log="+log).sets["miruvor-store"].Spec.Template.Spec
		got := slices.ContainsFunc(pod.Volumes, func(v core.Volume) bool {
			return v.EmptyDir != nil && v.EmptyDir.Medium == core.StorageMediumMemory
		})
		if limit := pod.Containers[0].Resources.Limits.Memory(); !got || limit.String() != "3Gi" {
			t.Errorf("raft.log=%s: memory volume %v, limit %v", log, got, limit)
		}
	}
}

func TestDaemonsAcceptTheirConfiguration(t *testing.T) {
	t.Parallel()
	for _, r := range []release{render(t), render(t, custom)} {
		for _, name := range setNames {
			file := filepath.Join(t.TempDir(), "miruvor.yaml")
			check(t, os.WriteFile(file, []byte(r.configs[name].Data["miruvor.yaml"]), 0o600))
			_, args := expand(r.sets[name].Spec.Template.Spec.Containers[0], name+"-0", "node-0")
			daemon := filepath.Join(os.Getenv("MIRUVOR_BIN"), args[0])
			args[1] = "--config=" + file
			out, err := exec.Command(daemon, append(args[1:], "--print-config")...).CombinedOutput()
			if err != nil || !bytes.Contains(out, []byte("tls-require-role: true")) {
				t.Errorf("%s: %v\n%s", name, err, out)
			}
		}
	}
}

func TestThePortForEtcdChangesOnlyTheRoutersAndOnlyOnRequest(t *testing.T) {
	t.Parallel()
	without, with := render(t), render(t, "--set=etcd.enabled=true", "--set-string=etcd.namespace=010")
	if config := with.configs["miruvor-router"].Data["miruvor.yaml"]; !strings.Contains(config, "etcd-addr: 0.0.0.0:2379\n  etcd-namespace: \"010\"\n") {
		t.Errorf("the routers have\n%s", config)
	}
	served, declared := with.services["miruvor"].Spec.Ports, with.sets["miruvor-router"].Spec.Template.Spec.Containers[0].Ports
	if !slices.ContainsFunc(served, func(p core.ServicePort) bool {
		return p.Port == 2379 && slices.Contains(declared, core.ContainerPort{Name: p.TargetPort.StrVal, ContainerPort: 2379})
	}) {
		t.Errorf("the service has %v, and the pod %v", served, declared)
	}
	for _, name := range setNames {
		if same := reflect.DeepEqual(without.sets[name], with.sets[name]); same == (name == "miruvor-router") {
			t.Errorf("the port leaves %s as it is: %v", name, same)
		}
	}
	// The second lacks the section, as after helm upgrade --reuse-values.
	for _, values := range []string{"etcd.namespace=k8s", "etcd=null"} {
		if out, err := template("--set=" + values); err != nil || strings.Contains(out, "port: 2379") || strings.Contains(out, "etcd-addr") {
			t.Errorf("%s opens the port, or fails: %v\n%.300s", values, err, out)
		}
	}
}

func TestALocationStartsAFollower(t *testing.T) {
	t.Parallel()
	if got := render(t).deployments; len(got) > 0 {
		t.Errorf("without a location there are %d deployments", len(got))
	}
	r := render(t, "--set=backup.location=s3://b/copy,backup.recipients={age1x},standby.location=s3://b/prod,standby.identitySecret=key")
	for name, want := range map[string]string{
		"miruvor-backup":  "miructl backup follow s3://b/copy --users --every=10s --recipient=age1x",
		"miruvor-standby": "miructl standby follow s3://b/prod --identity=/etc/miruvor/identity/identity",
	} {
		pod := r.deployments[name].Spec.Template
		if len(pod.Spec.Containers) != 1 || strings.Join(pod.Spec.Containers[0].Command, " ") != want {
			t.Fatalf("%s has %v, want the command %s", name, pod.Spec.Containers, want)
		}
		config := volumeNamed(pod.Spec, "config").ConfigMap
		if r.configs[config.Name].Data[config.Items[0].Key] == "" {
			t.Errorf("the profile of %s is not in %s", name, config.Name)
		}
		if selects(r.services["miruvor"].Spec.Selector, pod.Labels) {
			t.Errorf("clients are sent to the pod of %s", name)
		}
	}
}

func TestSecretsAreRandomOrComeFromElsewhere(t *testing.T) {
	t.Parallel()
	password := func() string { return string(render(t).secrets["miruvor-admin"].Data["password"]) }
	if a, b := password(), password(); a == b || len(a) < 32 {
		t.Errorf("two installations have the passwords %q and %q", a, b)
	}
	r := render(t, custom)
	var mounted []string
	for _, v := range r.sets["miruvor-pd"].Spec.Template.Spec.Volumes {
		if v.Secret != nil {
			mounted = append(mounted, v.Secret.SecretName)
		}
	}
	if len(r.secrets) > 0 || !slices.Equal(mounted, []string{"our-tls", "our-admin"}) {
		t.Errorf("with existing secrets: %d created, %v mounted", len(r.secrets), mounted)
	}
	r = render(t, "--set=tls.issuerRef.name=ours")
	spec, _ := r.certificates["miruvor-tls"]["spec"].(map[string]any)
	if len(r.secrets) != 1 || spec["commonName"] != "miruvor-node" || spec["secretName"] != "miruvor-tls" {
		t.Errorf("with cert-manager: %d secrets, and the certificate %v", len(r.secrets), spec)
	}
}

func TestTheImageHasTheChartsVersionByDefault(t *testing.T) {
	t.Parallel()
	version, err := os.ReadFile("../../../internal/version/VERSION")
	check(t, err)
	got := render(t, "--set=image.tag=").sets["miruvor-store"].Spec.Template.Spec.Containers[0].Image
	if want := "miruvor:" + strings.TrimSpace(string(version)); got != want {
		t.Errorf("the image is %s, want %s", got, want)
	}
}

func TestBadValuesAreRefusedByName(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]string{
		"image.repository=":       "image.repository",
		"store.replcas=4":         "replcas",
		"store.replicas=2":        "replicas",
		"pd.replicas=2":           "replicas",
		"raft.log=ssd":            "disk",
		"store.memory=2GB":        "memory",
		"store.memory=256Mi":      "at least 512Mi",
		"etcd.namespace=a/b":      "namespace",
		"pd.config.raft-log=disk": "sets raft-log itself",

		"standby.location=s3://b/prod,durability=fast": "rules out the fast mode",
		"standby.location=s3://b/prod,wal.sync=never":  "rules out the fast mode",
		"durability=fast,raft.log=disk":                "remove those two values",
		"tls.existingSecret=a,tls.issuerRef.name=b":    "exclude each other",
	} {
		if out, err := template("--set=" + values); err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: want an error with %q, got %v: %.300s", values, want, err, out)
		}
	}
}
