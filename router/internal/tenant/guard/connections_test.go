package guard_test

import (
	"io"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/router/internal/protocol"
)

func TestAClosedConnectionIsNotToldThatItsShareIsTaken(t *testing.T) {
	g, caller := enforcing(policy("secret", nil))
	slot := g.NewShares(protocol.GRPC, 100, memory.Accounts{}).Admit(io.NopCloser(nil))
	slot.Release()
	if d := caller.ClaimConnection(slot); !strings.Contains(d.GetMessage(), "the connection is closed") {
		t.Errorf("the refusal is %v", d)
	}
}
