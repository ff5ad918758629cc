package chart

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

// client is an application: it has the authority and a password, but no certificate.
type client struct {
	tls      *tls.Config
	password string
}

func newClient(server string, ca, password []byte) client {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return client{&tls.Config{RootCAs: roots, ServerName: server}, strings.TrimSpace(string(password))}
}

// do makes one attempt, on a new connection.
func (c client) do(method, url, body string) (string, error) {
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	if c.password != "" {
		req.SetBasicAuth("admin", c.password)
	}
	web := http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: c.tls, DisableKeepAlives: true}}
	resp, err := web.Do(req)
	if err != nil {
		return "", err
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode >= http.StatusBadRequest {
		return "", fmt.Errorf("%s %s: %s: %s", method, url, resp.Status, text)
	}
	return string(text), err
}

// put writes a key with its name as the value.
func (c client) put(router, key string) error {
	_, err := c.do(http.MethodPut, "https://"+router+"/v1/kv/"+key, key)
	return err
}

// keepWriting fails the test if a put fails. Its result stops it, and returns the keys.
func (c client) keepWriting(t *testing.T, router string) (stop func() []string) {
	ctx, cancel := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	var keys []string
	var slowest time.Duration
	writer.Go(func() {
		for pace := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-pace {
			key, began := fmt.Sprint("key-", len(keys)), time.Now()
			if err := c.put(router, key); err != nil {
				t.Error(err)
				return
			}
			keys, slowest = append(keys, key), max(slowest, time.Since(began))
		}
		t.Logf("%d writes, the slowest in %v", len(keys), slowest)
	})
	return func() []string {
		cancel()
		writer.Wait()
		return keys
	}
}

func (c client) expectKey(t *testing.T, router, key string) {
	t.Helper()
	if got, err := c.do(http.MethodGet, "https://"+router+"/v1/kv/"+key, ""); got != key {
		t.Fatalf("safety violation: %s was acknowledged, and is now %q: %v", key, got, err)
	}
}

func (c client) expectPasswordRequired(t *testing.T, router string) {
	t.Helper()
	for _, password := range []string{"", "wrong"} {
		if err := (client{c.tls, password}).put(router, "refused"); err == nil || !strings.Contains(err.Error(), "401 Unauthorized") {
			t.Errorf("a put with the password %q: %v", password, err)
		}
	}
}
