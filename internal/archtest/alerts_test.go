package archtest

import (
	"os"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

func TestEveryAlertLinksToARunbookThatExists(t *testing.T) {
	const online = "https://github.com/miruvor/miruvor/blob/main/"
	r := readRepository(t, os.DirFS("../.."))
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert       string
				Annotations map[string]string
			}
		}
	}
	if err := yaml.Unmarshal([]byte(r["deploy/prometheus/alerts.yml"]), &file); err != nil || len(file.Groups) == 0 {
		t.Fatalf("found no alerts: %v", err)
	}
	anchors := map[string][]string{}
	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			url := rule.Annotations["runbook_url"]
			if page, ours := strings.CutPrefix(url, online); !ours || !r.resolves(page, anchors) {
				t.Errorf("%s: the runbook_url %q is no page or section of the manual", rule.Alert, url)
			}
		}
	}
}
