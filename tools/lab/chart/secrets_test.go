package chart

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	core "k8s.io/api/core/v1"
	rbac "k8s.io/api/rbac/v1"
)

const secretsJob, secretsRole = "secrets", "miruvor-secrets"

// secretStore stands in for the API server. It allows what the job's role allows.
type secretStore struct {
	mu      sync.Mutex
	role    rbac.Role
	secrets map[string]core.Secret
}

func (s *secretStore) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	api, object, _ := strings.Cut(req.URL.Path, "/v1/namespaces/db/")
	resource, name, _ := strings.Cut(object, "/")
	group := strings.TrimPrefix(strings.TrimPrefix(api, "/apis/"), "/api")
	verb := map[string]string{http.MethodGet: "get", http.MethodPost: "create", http.MethodPatch: "patch", http.MethodDelete: "delete"}[req.Method]
	allowed := slices.ContainsFunc(s.role.Rules, func(r rbac.PolicyRule) bool {
		return slices.Contains(r.APIGroups, group) && slices.Contains(r.Resources, resource) && slices.Contains(r.Verbs, verb) &&
			(len(r.ResourceNames) == 0 || slices.Contains(r.ResourceNames, name))
	})
	secret, exists := s.secrets[name]
	switch {
	case !allowed || req.Header.Get("Authorization") != "Bearer token":
		http.Error(w, `{"message": "the role does not allow this"}`, http.StatusForbidden)
	case verb == "delete" && object == "rolebindings/"+secretsRole:
		s.role = rbac.Role{}
	case !exists && verb != "create":
		http.NotFound(w, req)
	case verb == "get":
		_ = json.NewEncoder(w).Encode(secret)
	default:
		secret = *secret.DeepCopy()
		_ = json.NewDecoder(req.Body).Decode(&secret) // into existing maps, like a merge patch
		if _, taken := s.secrets[secret.Name]; taken && verb == "create" {
			w.WriteHeader(http.StatusConflict)
			return
		}
		s.secrets[secret.Name] = secret
	}
}

// runSecretsJob runs the job of a release among existing secrets, and returns the secrets after it.
func runSecretsJob(t *testing.T, r release, existing map[string]core.Secret) (map[string]core.Secret, string, error) {
	t.Helper()
	pod := r.jobs[secretsJob].Spec.Template.Spec
	binding := r.bindings[secretsRole]
	if !*pod.AutomountServiceAccountToken || r.accounts[pod.ServiceAccountName].Name != binding.Subjects[0].Name {
		t.Fatal("the job has no token of the account that has the role")
	}
	store := &secretStore{role: r.roles[binding.RoleRef.Name], secrets: map[string]core.Secret{}}
	maps.Copy(store.secrets, existing)
	server := httptest.NewTLSServer(store)
	dir := t.TempDir()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	for file, text := range map[string][]byte{"ca.crt": ca, "namespace": []byte("db"), "token": []byte("token")} {
		check(t, os.WriteFile(filepath.Join(dir, file), text, 0o600))
	}
	host, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	env, args := expand(pod.Containers[0], secretsJob, "node-0")
	cmd := exec.Command(filepath.Join(os.Getenv("MIRUVOR_BIN"), args[0]), append(args[1:], "--service-account-dir="+dir)...)
	cmd.Env = append(env, "KUBERNETES_SERVICE_HOST="+host, "KUBERNETES_SERVICE_PORT="+port, "TMPDIR="+dir)
	out, err := cmd.CombinedOutput()
	server.Close()
	if hasRole := len(store.role.Rules) > 0; hasRole != (err != nil) {
		t.Errorf("the job must keep its role only to try again; it has the role: %v, after: %v", hasRole, err)
	}
	return store.secrets, string(out), err
}

func afterSync(t *testing.T, existing map[string]core.Secret, flags ...string) map[string]core.Secret {
	t.Helper()
	secrets, out, err := runSecretsJob(t, renderTemplate(t, flags...), existing)
	if err != nil {
		t.Fatalf("the job: %v\n%s", err, out)
	}
	return secrets
}

// changedKeys lists the data that differ, as secret/key.
func changedKeys(before, after map[string]core.Secret) (changed []string) {
	for name, secret := range before {
		for key, value := range secret.Data {
			if !bytes.Equal(value, after[name].Data[key]) {
				changed = append(changed, name+"/"+key)
			}
		}
	}
	slices.Sort(changed)
	return changed
}

func expectCertificateFor(t *testing.T, host string, secret core.Secret) {
	t.Helper()
	pair, err := tls.X509KeyPair(secret.Data["tls.crt"], secret.Data["tls.key"])
	check(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(secret.Data["ca.crt"])
	if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: host}); err != nil || pair.Leaf.Subject.CommonName != "miruvor-node" {
		t.Errorf("the certificate of %s: %v", pair.Leaf.Subject, err)
	}
}

func TestHelmTemplateRendersNoSecretAndTheSameEachTime(t *testing.T) {
	t.Parallel()
	first := renderTemplate(t)
	if len(first.secrets) > 0 || !reflect.DeepEqual(first, renderTemplate(t)) {
		t.Errorf("two runs differ, or render %d secrets", len(first.secrets))
	}
	if _, has := render(t).jobs[secretsJob]; has {
		t.Error("helm install has the job too")
	}
	if r := renderTemplate(t, custom); len(r.jobs) != 1 || len(r.roles) > 0 {
		t.Errorf("with existing secrets there are %d jobs and %d roles", len(r.jobs), len(r.roles))
	}
}

func TestTheJobCreatesTheSecretsOnce(t *testing.T) {
	t.Parallel()
	created := afterSync(t, nil)
	expectCertificateFor(t, "miruvor-pd-0.miruvor-pods.db.svc.cluster.local", created["miruvor-tls"])
	if admin := created["miruvor-admin"]; len(admin.Data["password"]) < 24 || admin.Labels["app.kubernetes.io/instance"] != "miruvor" {
		t.Errorf("the administrator's secret is %v", admin)
	}
	if again := afterSync(t, created); !reflect.DeepEqual(created, again) {
		t.Errorf("a second sync changes the secrets: %v", changedKeys(created, again))
	}
	if only := afterSync(t, nil, "--set=tls.issuerRef.name=ours"); len(only) != 1 {
		t.Errorf("with cert-manager it creates %d secrets", len(only))
	}
}

func TestTheJobKeepsTheSecretsOfARelease(t *testing.T) {
	t.Parallel()
	before := render(t).secrets
	after := afterSync(t, before)
	if changed := changedKeys(before, after); len(changed) > 0 {
		t.Errorf("it changes %v", changed)
	}
	for name, secret := range after {
		if !strings.Contains(secret.Annotations["argocd.argoproj.io/sync-options"], "Prune=false") {
			t.Errorf("Argo CD may prune %s", name)
		}
	}

	after = afterSync(t, before, "--set=tls.dnsNames={kv.example.com}")
	expectCertificateFor(t, "kv.example.com", after["miruvor-tls"])
	if changed := changedKeys(before, after); !slices.Equal(changed, []string{"miruvor-tls/tls.crt", "miruvor-tls/tls.key"}) {
		t.Errorf("a new name changes %v", changed)
	}
}

func TestTheJobReplacesNothingThatIsInUse(t *testing.T) {
	t.Parallel()
	other := render(t).secrets
	for want, damage := range map[string]func(*release, map[string]core.Secret){
		"miruvor-ca is missing": func(_ *release, s map[string]core.Secret) { delete(s, "miruvor-ca") },
		"does not trust":        func(_ *release, s map[string]core.Secret) { s["miruvor-ca"] = other["miruvor-ca"] },
		"403 Forbidden":         func(r *release, _ map[string]core.Secret) { r.roles[secretsRole].Rules[1].Verbs = nil },
	} {
		r, before := renderTemplate(t, "--set=tls.dnsNames={kv.example.com}"), render(t).secrets
		damage(&r, before)
		after, out, err := runSecretsJob(t, r, before)
		if err == nil || !strings.Contains(out, want) || len(after) != len(before) || len(changedKeys(before, after)) > 0 {
			t.Errorf("want an error with %q and no change, got %v, the changes %v and:\n%s", want, err, changedKeys(before, after), out)
		}
	}
}
