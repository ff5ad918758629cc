package pd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestTheRedisModeClusterNeedsItsLevel(t *testing.T) {
	t.Parallel()
	_, admin, _, _ := startAt(t, level.Repair-1)
	waittest.Until(t, "the level is named", func() bool {
		_, err := admin.EditAccess(slowCall(t), func(p *pdpb.AccessPolicy) error {
			p.Namespaces = []*pdpb.Namespace{{Name: "shop", Id: 1, RedisCluster: true}}
			return nil
		})
		return strings.Contains(fmt.Sprint(err), "needs feature level 10")
	})
}
