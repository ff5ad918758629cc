package kubesecrets

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
)

// maxResponseBytes bounds a response of the Kubernetes API. It is above the size of the largest possible secret.
const maxResponseBytes = 4 << 20

var errNotFound = errors.New("not found")

// API is a minimal client for the secrets and role bindings of one Kubernetes namespace. Only four kinds of calls are
// needed, so the official client library is not worth the dependency.
type API struct {
	secretsURL, bindingsURL, token string
	client                         *http.Client
}

// secret is the JSON form of a Kubernetes Secret, with only the fields that this package needs. Empty fields are
// omitted, so a PATCH request leaves their stored values unchanged.
type secret struct {
	Metadata metadata          `json:"metadata"`
	Type     string            `json:"type,omitempty"`
	Data     map[string][]byte `json:"data,omitempty"`
}

type metadata struct {
	Name            string            `json:"name"`
	ResourceVersion string            `json:"resourceVersion,omitempty"`
	Labels          map[string]string `json:"labels,omitempty"`
	Annotations     map[string]string `json:"annotations,omitempty"`
}

// Open returns a client for the API server at the given address. It reads the CA, the namespace and the token from
// the directory of a service account.
func Open(addr, accountDir string) (*API, error) {
	files := map[string]string{}
	for _, name := range []string{"ca.crt", "namespace", "token"} {
		text, err := os.ReadFile(filepath.Join(accountDir, name))
		if err != nil {
			return nil, fmt.Errorf("read the pod's service account: %w", err)
		}
		files[name] = strings.TrimSpace(string(text))
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(files["ca.crt"])) {
		return nil, fmt.Errorf("%s holds no PEM certificate", filepath.Join(accountDir, "ca.crt"))
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}, DisableKeepAlives: true}
	namespace := "/namespaces/" + url.PathEscape(files["namespace"])
	return &API{
		secretsURL:  "https://" + addr + "/api/v1" + namespace + "/secrets",
		bindingsURL: "https://" + addr + "/apis/rbac.authorization.k8s.io/v1" + namespace + "/rolebindings",
		token:       files["token"],
		client:      &http.Client{Transport: transport},
	}, nil
}

// get reads a secret. It returns nil without an error only if the server says that the secret does not exist.
func (a *API) get(ctx context.Context, name string) (*secret, error) {
	text, err := a.call(ctx, http.MethodGet, a.secretsURL+"/"+url.PathEscape(name), "", nil)
	if errors.Is(err, errNotFound) {
		return nil, nil
	}
	s := &secret{}
	if err == nil {
		err = json.Unmarshal(text, s)
	}
	if err != nil {
		return nil, fmt.Errorf("read the secret %s: %w", name, err)
	}
	return s, nil
}

// create fails if the secret already exists.
func (a *API) create(ctx context.Context, s *secret) error {
	if _, err := a.call(ctx, http.MethodPost, a.secretsURL, "application/json", s); err != nil {
		return fmt.Errorf("create the secret %s: %w", s.Metadata.Name, err)
	}
	return nil
}

// patch merges the data and annotations of s into the existing Kubernetes secret. It fails if that secret has changed
// since s.Metadata.ResourceVersion.
func (a *API) patch(ctx context.Context, s *secret) error {
	if _, err := a.call(ctx, http.MethodPatch, a.secretsURL+"/"+url.PathEscape(s.Metadata.Name), "application/merge-patch+json", s); err != nil {
		return fmt.Errorf("update the secret %s: %w", s.Metadata.Name, err)
	}
	return nil
}

// DeleteRoleBinding deletes a role binding, so that a Kubernetes job can give up its own permissions. If Miruvor was
// installed with `kubectl apply`, nothing else would ever delete the binding.
func (a *API) DeleteRoleBinding(ctx context.Context, name string) error {
	if _, err := a.call(ctx, http.MethodDelete, a.bindingsURL+"/"+url.PathEscape(name), "", nil); err != nil && !errors.Is(err, errNotFound) {
		return fmt.Errorf("delete the role binding %s: %w", name, err)
	}
	return nil
}

func (a *API) call(ctx context.Context, method, target, contentType string, s *secret) ([]byte, error) {
	var body bytes.Buffer
	if s != nil {
		if err := json.NewEncoder(&body).Encode(s); err != nil {
			return nil, err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, target, &body)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+a.token)
	if s != nil {
		req.Header.Set("Content-Type", contentType)
	}
	resp, err := a.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	switch {
	case resp.StatusCode == http.StatusNotFound:
		return nil, errNotFound
	case resp.StatusCode >= http.StatusMultipleChoices:
		var status struct{ Message string }
		// If the body is not JSON, as may happen with an error from a proxy, the message just stays empty.
		_ = json.Unmarshal(text, &status)
		return nil, fmt.Errorf("%s: %.500s", resp.Status, status.Message)
	}
	return text, err
}
