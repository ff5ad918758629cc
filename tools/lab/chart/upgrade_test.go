package chart

import (
	"bytes"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// installed returns the flags for an upgrade of a release.
func installed(t *testing.T, r release, flags ...string) []string {
	return slices.Concat(flags, serve(t, r), []string{"--is-upgrade"})
}

// serve serves a release's objects to the chart's lookups, and returns the flags for helm.
func serve(t *testing.T, r release) []string {
	resources := func(version string, kinds ...string) meta.APIResourceList {
		list := meta.APIResourceList{GroupVersion: version}
		for _, kind := range kinds {
			list.APIResources = append(list.APIResources, meta.APIResource{Name: strings.ToLower(kind) + "s", Kind: kind, Namespaced: true})
		}
		return list
	}
	group := func(name string) meta.APIGroup {
		return meta.APIGroup{Name: name, Versions: []meta.GroupVersionForDiscovery{{GroupVersion: name + "/v1", Version: "v1"}}}
	}
	objects := map[string]any{
		"/version":        map[string]string{"major": "1", "minor": "34", "gitVersion": "v1.34.0"},
		"/api":            meta.APIVersions{Versions: []string{"v1"}},
		"/apis":           meta.APIGroupList{Groups: []meta.APIGroup{group("apps"), group("batch"), group("policy"), group("cert-manager.io")}},
		"/api/v1":         resources("v1", "Secret", "Service", "ConfigMap"),
		"/apis/apps/v1":   resources("apps/v1", "StatefulSet", "Deployment"),
		"/apis/batch/v1":  resources("batch/v1", "Job"),
		"/apis/policy/v1": resources("policy/v1", "PodDisruptionBudget"),

		"/apis/cert-manager.io/v1": resources("cert-manager.io/v1", "Certificate", "Issuer"),
	}
	for _, namespace := range []string{"db", "second"} {
		objects["/api/v1/namespaces/"+namespace+"/secrets"] = map[string]any{"apiVersion": "v1", "kind": "SecretList", "items": []any{}}
	}
	for name, secret := range r.secrets {
		objects["/api/v1/namespaces/db/secrets/"+name] = secret
	}
	for name, config := range r.configs {
		objects["/api/v1/namespaces/db/configmaps/"+name] = config
	}
	for name, set := range r.sets {
		objects["/apis/apps/v1/namespaces/db/statefulsets/"+name] = set
	}
	const certManager = "/apis/cert-manager.io/v1/namespaces/db/"
	for name, issuer := range r.issuers {
		objects[certManager+"issuers/"+name] = issuer
	}
	objects[certManager+"certificates"] = map[string]any{
		"apiVersion": "cert-manager.io/v1", "kind": "CertificateList", "items": slices.Collect(maps.Values(r.certificates)),
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		object, ok := objects[req.URL.Path]
		if !ok {
			http.NotFound(w, req)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(object)
	}))
	t.Cleanup(server.Close)
	return []string{"--dry-run=server", "--disable-openapi-validation", "--kube-apiserver=" + server.URL}
}

func TestAnUpgradeKeepsSecretsAndPods(t *testing.T) {
	t.Parallel()
	before := render(t)
	// With --reuse-values, the chart of 1.0.0-rc.4 passes pd.join on.
	after := render(t, installed(t, before, "--set=store.replicas=5,router.replicas=3,pd.join=true")...)
	delete(before.secrets, "miruvor-admin")
	if !reflect.DeepEqual(before.secrets, after.secrets) {
		t.Error("the secrets changed")
	}
	for _, name := range setNames {
		if !reflect.DeepEqual(before.sets[name].Spec.Template, after.sets[name].Spec.Template) {
			t.Errorf("scaling or pd.join restarts %s", name)
		}
	}
}

func TestAnUpgradeAnnouncesTheMasterPortOnlyOnRequest(t *testing.T) {
	t.Parallel()
	announces := func(r release) bool {
		return strings.Contains(r.configs["miruvor-router"].Data["miruvor.yaml"], ":7406")
	}
	before := render(t)
	if !announces(before) {
		t.Error("a new release lacks it")
	}
	before.configs["miruvor-router"].Data["miruvor.yaml"] = "router:\n  sentinel-addr: 0.0.0.0:7404\n"
	if announces(render(t, installed(t, before)...)) || announces(renderTemplate(t)) {
		t.Error("an older release gets it unasked")
	}
	if !announces(render(t, installed(t, before, "--set=router.config.sentinel-master-addr=0.0.0.0:7406")...)) {
		t.Error("router.config does not add it")
	}
}

func TestOnlyANewReleaseGetsThreeRouters(t *testing.T) {
	t.Parallel()
	fresh, older := render(t), render(t, "--set=router.replicas=2")
	var got []int32
	for _, r := range []release{fresh, render(t, installed(t, fresh)...), render(t, installed(t, older)...), renderTemplate(t)} {
		got = append(got, *r.sets["miruvor-router"].Spec.Replicas)
	}
	if !slices.Equal(got, []int32{3, 3, 2, 2}) {
		t.Errorf("a new release, its upgrade, that of an older one, and helm template have %v routers", got)
	}
}

func TestAnUpgradeKeepsTheNumberOfRoutersUnlessItIsSet(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		values       string
		scaled, want int32
	}{{"image.tag=next", 6, 6}, {"image.tag=next", 1, 1}, {"image.tag=next", 0, 0}, {"router.replicas=4", 6, 4}} {
		before := render(t)
		scale(before, "miruvor-router", c.scaled, meta.ManagedFieldsOperationUpdate)
		if got := *render(t, installed(t, before, "--set="+c.values)...).sets["miruvor-router"].Spec.Replicas; got != c.want {
			t.Errorf("%s turns %d routers into %d, want %d", c.values, c.scaled, got, c.want)
		}
	}
}

// scale changes a StatefulSet as kubectl scale does. Helm 4 has written it with the operation Apply, Helm 3 with Update.
func scale(r release, name string, replicas int32, byHelm meta.ManagedFieldsOperationType) {
	set := r.sets[name]
	set.Spec.Replicas = &replicas
	set.ManagedFields = []meta.ManagedFieldsEntry{
		{Manager: "helm", Operation: byHelm},
		{Manager: "kubectl", Operation: meta.ManagedFieldsOperationUpdate, FieldsV1: meta.NewFieldsV1(`{"f:spec": {"f:replicas": {}}}`)},
		{Manager: "kube-controller-manager", Operation: meta.ManagedFieldsOperationUpdate, FieldsV1: meta.NewFieldsV1(`{"f:status": {"f:replicas": {}}}`)},
	}
	r.sets[name] = set
}

func TestAnUpgradeThatWouldConflictWithKubectlScaleIsRefusedWithTheRemedy(t *testing.T) {
	t.Parallel()
	const remedy = `set store.replicas=4, or hand the number back to Helm with: kubectl -n db patch statefulset miruvor-store --type=json -p ` +
		`'[{"op":"test","path":"/metadata/managedFields/1/manager","value":"kubectl"},{"op":"remove","path":"/metadata/managedFields/1"}]'`
	before := render(t)
	scale(before, "miruvor-router", 6, meta.ManagedFieldsOperationApply)
	scale(before, "miruvor-store", 4, meta.ManagedFieldsOperationApply)
	for values, want := range map[string]string{
		"image.tag=next":                     remedy,
		"store.replicas=5":                   remedy,
		"store.replicas=4,router.replicas=3": "set router.replicas=6",
	} {
		if out, err := template(installed(t, before, "--set="+values)...); err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: want an error with %q, got %v: %.500s", values, want, err, out)
		}
	}
	render(t, installed(t, before, "--set=store.replicas=4")...)

	stores := before.sets["miruvor-store"]
	stores.ManagedFields = slices.Delete(stores.ManagedFields, 1, 2) // the remedy
	before.sets["miruvor-store"] = stores
	render(t, installed(t, before, "--set=store.replicas=5")...)
}

func TestOnlyAnUpdateOrTheSubresourceScaleCountsAsScaling(t *testing.T) {
	t.Parallel()
	const apply, update = meta.ManagedFieldsOperationApply, meta.ManagedFieldsOperationUpdate
	for _, c := range []struct {
		manager     string
		operation   meta.ManagedFieldsOperationType
		subresource string
		refused     bool
	}{
		{"helm-controller", apply, "", false},
		{"helm-controller", update, "", false},
		{"terraform-provider-helm", apply, "", false},
		{"kubectl-edit", update, "", true},
		{"kubectl", update, "scale", true},
		{"autoscaler", apply, "scale", true},
	} {
		before := render(t)
		scale(before, "miruvor-store", 3, apply)
		other := &before.sets["miruvor-store"].ManagedFields[1]
		other.Manager, other.Operation, other.Subresource = c.manager, c.operation, c.subresource
		out, err := template(installed(t, before, "--set=store.replicas=4")...)
		if (err != nil) != c.refused || strings.Contains(out, c.manager+" has scaled") != c.refused {
			t.Errorf("%+v: %v: %.300s", c, err, out)
		}
	}
}

func TestPodsCountAsOutdatedAfterKubectlHasChangedTheirTemplate(t *testing.T) {
	t.Parallel()
	before := render(t)
	for name, fields := range map[string]string{
		"miruvor-store":  `{"f:spec": {"f:template": {"f:spec": {"f:containers": {}}}}}`,      // kubectl set image
		"miruvor-router": `{"f:spec": {"f:template": {"f:metadata": {"f:annotations": {}}}}}`, // kubectl rollout restart
	} {
		set := before.sets[name]
		set.ManagedFields = []meta.ManagedFieldsEntry{{Manager: "kubectl-set", Operation: meta.ManagedFieldsOperationUpdate, FieldsV1: meta.NewFieldsV1(fields)}}
		before.sets[name] = set
	}
	var edited []string
	for _, v := range render(t, installed(t, before)...).jobs["preflight"].Spec.Template.Spec.Containers[0].Env {
		if v.Value == "edited" {
			edited = append(edited, v.Name)
		}
	}
	if !slices.Equal(edited, []string{"STORE_CHECKSUM"}) {
		t.Errorf("no pod can report %q", edited)
	}
}

func TestARollbackDoesNotApplyThePassword(t *testing.T) {
	t.Parallel()
	installation := render(t)
	annotations := installation.secrets["miruvor-admin"].Annotations
	if events := annotations["helm.sh/hook"]; events != "pre-install,pre-upgrade" {
		t.Errorf("the secret is a hook for %q", events)
	}
	// Helm would delete the existing secret before it runs that hook.
	if _, has := render(t, installed(t, installation)...).secrets["miruvor-admin"]; has {
		t.Error("an upgrade renders the secret again")
	}

	// Helm does not delete what the release does not have, and could not adopt this secret.
	policy := annotations["helm.sh/resource-policy"]
	clear(annotations) // as kubectl replace does
	if _, has := render(t, installed(t, installation)...).secrets["miruvor-admin"]; has {
		t.Error("an upgrade renders a replaced secret")
	}

	delete(installation.configs["miruvor-running"].Data, "admin-in-release") // as an older chart wrote it
	next := render(t, installed(t, installation)...)
	if next.secrets["miruvor-admin"].Annotations["helm.sh/resource-policy"] != "keep" || next.configs["miruvor-running"].Data["admin-in-release"] == "" {
		t.Error("a secret without its policy leaves the release, so Helm deletes it")
	}

	annotations["helm.sh/resource-policy"] = policy
	version, err := exec.Command(helmProgram(), "version", "--template={{.Version}}").Output()
	check(t, err)
	want := regexp.MustCompile(`^v(3|4\.[01])\.`).Match(version)
	secret, has := render(t, installed(t, installation)...).secrets["miruvor-admin"]
	if has != want {
		t.Errorf("Helm %s keeps the secret of an older chart in the release: %v", version, has)
	}
	if has && !reflect.DeepEqual(secret.Data, installation.secrets["miruvor-admin"].Data) {
		t.Error("the password changes")
	}
}

func TestAnUpgradeRenewsTheCertificateWithTheSameAuthority(t *testing.T) {
	t.Parallel()
	before := render(t)
	old := before.secrets["miruvor-tls"]
	renews := func(flags ...string) bool {
		now := render(t, installed(t, before, flags...)...).secrets["miruvor-tls"]
		return bytes.Equal(old.Data["ca.crt"], now.Data["ca.crt"]) && !bytes.Equal(old.Data["tls.crt"], now.Data["tls.crt"])
	}
	if !renews("--set=tls.dnsNames={kv.example.com}") {
		t.Error("not for a new name")
	}
	old.Annotations["miruvor/renew-after"] = "2020-01-01"
	if !renews() {
		t.Error("not for its age")
	}
}

func TestAnUpgradeCreatesDeletedStatefulSetsWithTheSameSecrets(t *testing.T) {
	t.Parallel()
	before := render(t)
	stopped := before
	stopped.sets = nil
	after := render(t, installed(t, stopped, "--set=router.replicas=3", "--no-hooks")...)
	delete(before.secrets, "miruvor-admin") // it exists, so the upgrade leaves it alone
	if !reflect.DeepEqual(before.secrets, after.secrets) {
		t.Error("the secrets changed")
	}
	for _, name := range setNames {
		if !reflect.DeepEqual(before.sets[name].Spec, after.sets[name].Spec) {
			t.Errorf("%s returns with another specification", name)
		}
	}
}

func TestAnUpgradePassesOnlyTheDurabilityThatWasSet(t *testing.T) {
	t.Parallel()
	before := render(t)
	for values, want := range map[string][]string{
		"image.tag=next":                  nil,
		"durability=fast":                 {"durability: fast"},
		"raft.log=disk,wal.sync=interval": {"raft-log: disk", "wal-sync: interval"},
	} {
		config := render(t, installed(t, before, "--set="+values)...).configs["miruvor-pd"].Data["miruvor.yaml"]
		if got := regexp.MustCompile(`(durability:|raft-log|wal-sync).*`).FindAllString(config, -1); !slices.Equal(got, want) {
			t.Errorf("%s: the drivers get %q, want %q", values, got, want)
		}
	}
	if out, err := template(installed(t, before, "--set=shards=8")...); err == nil || !strings.Contains(out, "shards=16,pd.replicas=3") {
		t.Errorf("other shards: %v: %.300s", err, out)
	}
}

func TestHarmfulUpgradesAreRefused(t *testing.T) {
	t.Parallel()
	before := render(t, "--set=store.replicas=5")
	refused := func(values, want string) {
		if out, err := template(installed(t, before, "--set=store.replicas=5", "--set="+values)...); err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: want an error with %q, got %v: %.300s", values, want, err, out)
		}
	}
	refused("shards=8", "shards=16")
	refused("pd.replicas=1", "pd.replicas=3")
	refused("store.replicas=3", "one at a time")
	delete(before.secrets, "miruvor-ca")
	refused("image.tag=next", "miruvor-ca is missing")
}
