package chart

import (
	"cmp"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	apps "k8s.io/api/apps/v1"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	rbac "k8s.io/api/rbac/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/json"
	"sigs.k8s.io/yaml"
)

const chartDir = "../../../deploy/helm/miruvor"

// release holds the rendered objects by name, and the jobs by component.
type release struct {
	sets         map[string]apps.StatefulSet
	deployments  map[string]apps.Deployment
	jobs         map[string]batch.Job
	services     map[string]core.Service
	secrets      map[string]core.Secret
	configs      map[string]core.ConfigMap
	budgets      map[string]policy.PodDisruptionBudget
	certificates map[string]map[string]any // of cert-manager
	issuers      map[string]map[string]any
	accounts     map[string]core.ServiceAccount
	roles        map[string]rbac.Role
	bindings     map[string]rbac.RoleBinding
}

func helmProgram() string { return cmp.Or(os.Getenv("HELM"), "helm") }

// helm never reads the user's kubeconfig. It returns the errors if it fails.
func helm(args ...string) (string, error) {
	base := []string{args[0], "--kubeconfig=" + os.DevNull, "--namespace=db", "--set=image.repository=miruvor,image.tag=test"}
	cmd := exec.Command(helmProgram(), append(base, args[1:]...)...)
	cache, err := os.MkdirTemp("", "kube-cache")
	if err != nil {
		return "", err
	}
	defer func() { _ = os.RemoveAll(cache) }()
	cmd.Env = append(os.Environ(), "KUBECACHEDIR="+cache)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return string(out) + stderr.String(), err
	}
	return string(out), nil
}

func template(flags ...string) (string, error) {
	return helm(append([]string{"template", "miruvor", chartDir}, flags...)...)
}

// render returns what helm install creates, or with the flags of installed, helm upgrade.
func render(t *testing.T, flags ...string) release {
	t.Helper()
	if !slices.Contains(flags, "--is-upgrade") {
		flags = slices.Concat(flags, serve(t, release{}))
	}
	return renderTemplate(t, flags...)
}

// renderTemplate sees no cluster unless the flags name one, like Argo CD.
func renderTemplate(t *testing.T, flags ...string) release {
	t.Helper()
	out, err := template(flags...)
	if err != nil {
		t.Fatalf("helm template: %v\n%s", err, out)
	}
	return decode(t, out)
}

func decode(t *testing.T, manifest string) (r release) {
	t.Helper()
	for _, text := range strings.Split("\n"+manifest, "\n---\n")[1:] {
		var head meta.PartialObjectMetadata
		check(t, yaml.Unmarshal([]byte(text), &head))
		switch head.APIVersion + " " + head.Kind {
		case "apps/v1 StatefulSet":
			add(t, &r.sets, head.Name, text)
		case "apps/v1 Deployment":
			add(t, &r.deployments, head.Name, text)
		case "batch/v1 Job":
			add(t, &r.jobs, strings.Split(head.Name, "-")[1], text)
		case "v1 Service":
			add(t, &r.services, head.Name, text)
		case "v1 Secret":
			add(t, &r.secrets, head.Name, text)
		case "v1 ConfigMap":
			add(t, &r.configs, head.Name, text)
		case "policy/v1 PodDisruptionBudget":
			add(t, &r.budgets, head.Name, text)
		case "cert-manager.io/v1 Certificate":
			add(t, &r.certificates, head.Name, text)
		case "cert-manager.io/v1 Issuer":
			add(t, &r.issuers, head.Name, text)
		case "v1 ServiceAccount":
			add(t, &r.accounts, head.Name, text)
		case "rbac.authorization.k8s.io/v1 Role":
			add(t, &r.roles, head.Name, text)
		case "rbac.authorization.k8s.io/v1 RoleBinding":
			add(t, &r.bindings, head.Name, text)
		default:
			t.Fatalf("unexpected object:\n%s", text)
		}
	}
	return r
}

// add decodes as the API server does: unknown and repeated fields are errors, and case matters.
func add[T any](t *testing.T, objects *map[string]T, name, text string) {
	t.Helper()
	data, err := yaml.YAMLToJSONStrict([]byte(text))
	check(t, err)
	var object T
	if unknown, err := json.UnmarshalStrict(data, &object); err != nil || len(unknown) > 0 {
		t.Fatalf("%T %s: %v %v", object, name, err, unknown)
	}
	if *objects == nil {
		*objects = map[string]T{}
	}
	(*objects)[name] = object
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
