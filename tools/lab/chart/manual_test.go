package chart

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

// fromFile returns the first group of a pattern in a file of the repository.
func fromFile(t *testing.T, path, pattern string) string {
	t.Helper()
	text, err := os.ReadFile("../../../" + path)
	check(t, err)
	match := regexp.MustCompile(pattern).FindSubmatch(text)
	if match == nil {
		t.Fatalf("%s has no %s", path, pattern)
	}
	return string(match[1])
}

const manual = "docs/operations/kubernetes.md"

func TestTheManualsIssuerOutlivesItsCertificatesAndADefaultOneIsRefused(t *testing.T) {
	t.Parallel()
	const issuer = "--set=tls.issuerRef.name=miruvor"
	existing := decode(t, "---\n"+fromFile(t, manual, "(?s)```yaml\n(apiVersion: cert-manager.*?)```"))
	spec := func(r release, name string) map[string]any { return r.certificates[name]["spec"].(map[string]any) }
	lifetime := func(spec map[string]any) time.Duration {
		d, err := time.ParseDuration(spec["duration"].(string))
		check(t, err)
		return d
	}
	ca, node := spec(existing, "miruvor-issuer"), spec(renderTemplate(t, append(serve(t, existing), issuer)...), "miruvor-tls")
	// cert-manager renews a certificate when a third of its lifetime is left.
	if lifetime(ca)/3 < lifetime(node) || ca["privateKey"].(map[string]any)["rotationPolicy"] != "Never" {
		t.Errorf("the CA %v does not outlive every certificate like %v", ca, node)
	}

	delete(ca, "duration")
	if out, err := template(append(serve(t, existing), issuer)...); err == nil || !strings.Contains(out, "lasts 90 days") {
		t.Errorf("an installation with cert-manager's default: %v: %.300s", err, out)
	}
	render(t, installed(t, existing, issuer)...)
}
