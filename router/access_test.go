package router_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestARefusedCallBetweenRoutersIsAudited(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "audit")
		h := livetest.Open(t, 1, router.Config{AuditLog: file})
		_, err := relaypb.NewRelayClient(h.Conn).Forward(t.Context(), &relaypb.ForwardRequest{})
		synctest.Wait()
		if logged, _ := os.ReadFile(file); err == nil || !bytes.Contains(logged, []byte(`"action":"forward","outcome":"refused"`)) {
			t.Errorf("%v left this in the audit log: %s", err, logged)
		}
	})
}
