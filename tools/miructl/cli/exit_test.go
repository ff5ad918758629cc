package cli_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestARaiseUnderAnOldDriverIsARefusal(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		if got := twoShards().start(t).run("cluster", "level", "raise"); got.code != 3 || !strings.Contains(got.err, "upgrade it") {
			t.Errorf("%+v", got)
		}
	})
}
