package playground

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestALongStartReportsWhatIsLeftAndFailsOnlyIfItStalls(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var out strings.Builder
		p := Playground{config: Config{Out: &out, StartTimeout: 12 * time.Second}}
		begin := time.Now()
		ctx, stop := p.followProgress(t.Context())
		err := p.await(ctx, func() (bool, stage) {
			led := min(500, uint32(100*math.Sqrt(time.Since(begin).Round(time.Second).Seconds()))) // on course for 100 s
			return false, stage{fmt.Sprint(led, " shards"), led, 1000}
		})
		stop()
		if err == nil || !strings.Contains(err.Error(), "12s without progress: 500 shards") {
			t.Errorf("got %v", err)
		}
		if got := out.String(); strings.Count(got, "\n") != 7 || !strings.Contains(got, "After 25s: 500 shards; about 1m15s left\n") {
			t.Errorf("printed:\n%s", got)
		}
	})
}

func TestTooManyShardsAreRefusedOnlyForANewCluster(t *testing.T) {
	c := Config{Shards: 2048, DataDir: t.TempDir()}.withDefaults()
	if err := c.validate(); err == nil || !strings.Contains(err.Error(), "--stores 6") {
		t.Errorf("a new cluster: %v", err)
	}
	os.Mkdir(filepath.Join(c.DataDir, "pd-1"), 0o700)
	if err := c.validate(); err != nil {
		t.Errorf("an existing cluster: %v", err)
	}
}
