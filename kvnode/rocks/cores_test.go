package rocks

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
)

func TestArenasAndJobsFollowTheCPULimit(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for _, cores := range []int{3, 5} {
		runtime.GOMAXPROCS(cores)
		jobs, env := Config{}.withDefaults().BackgroundJobs, Environment()[0]
		if jobs != cores || !strings.HasSuffix(env, fmt.Sprint("arena_max=", cores)) {
			t.Errorf("%d cores: %d background jobs, %s", cores, jobs, env)
		}
	}
}
