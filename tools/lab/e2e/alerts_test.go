package e2e

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// alertCases are series, and the alerts that they must cause.
const alertCases = "testdata/alerts.yml"

func TestEndToEndAlertsFireAndEnd(t *testing.T) {
	t.Parallel()
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("needs promtool, which scripts/e2e-tools installs with Prometheus")
	}
	if out, err := exec.Command(promtool, "test", "rules", alertCases).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestTheManualHasARemedyForEachAlert(t *testing.T) {
	page := deployed(t, "../docs/operations/monitoring.md")
	for _, alert := range regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(deployed(t, "prometheus/alerts.yml"), -1) {
		if !strings.Contains(page, "\n| `"+alert[1]+"` |") {
			t.Errorf("the table of docs/operations/monitoring.md lacks %s", alert[1])
		}
	}
}
