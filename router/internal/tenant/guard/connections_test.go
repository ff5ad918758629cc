package guard_test

import (
	"io"
	"strings"
	"testing"
)

func TestAClosedConnectionIsNotToldThatItsShareIsTaken(t *testing.T) {
	g, caller := enforcing(policy("secret", nil))
	slot := g.NewShares(100, "--max-clients").Admit(io.NopCloser(nil))
	slot.Release()
	if d := caller.ClaimConnection(slot); !strings.Contains(d.GetMessage(), "the connection is closed") {
		t.Errorf("the refusal is %v", d)
	}
}
