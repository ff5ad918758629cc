package kubesecrets

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/security/authority"
)

// tools/lab/chart tests the calls, with the command and the role that the chart renders.
func TestACertificateIsDueAfterHalfOfItsLifetime(t *testing.T) {
	ca, err := inTempDir(func(dir authority.Dir) (cert, key string, err error) {
		return dir.CA(), dir.Key(), dir.Init(authority.Days(authorityDays))
	})
	if err != nil {
		t.Fatal(err)
	}
	template, err := authority.Node("kv.example.com")
	if err != nil {
		t.Fatal(err)
	}
	node, err := issue(ca, Certificate{Template: template, Days: 100})
	if err != nil {
		t.Fatal(err)
	}
	for days, want := range map[int]bool{0: false, 49: false, 51: true, 200: true} {
		if got := due(node["tls.crt"], template, time.Now().AddDate(0, 0, days)); got != want {
			t.Errorf("after %d days: due is %v, want %v", days, got, want)
		}
	}
}
