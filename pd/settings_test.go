package pd

import (
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestSettingsStoredByAnotherReleaseAreReported(t *testing.T) {
	t.Parallel()
	p := startOn(t, member.Client(t), Config{})
	c := open(t, p.Addr())
	waittest.UntilNil(t, "the settings are stored", func() error {
		a := &admin{service: &service{server: p.Server}}
		return a.do(t.Context(), func(c *coordinator) error {
			return c.updateConfig(t.Context(), func(s *pdpb.SchedulerRecord) error {
				s.Settings = map[string]string{"placement.replicas": "4", "future.setting": "on"}
				return nil
			})
		})
	})
	waittest.Until(t, "the even number is in effect, and both settings are reported", func() bool {
		status, _ := c.ClusterStatus(t.Context())
		all := strings.Join(status.GetFindings(), "\n")
		return status.GetReplicasWanted() == 4 && strings.Contains(all, "future.setting=on is ignored") && strings.Contains(all, "a majority of 4 is 3")
	})
	got, err := c.Placement().ChangeSetting(slowCall(t), &pdpb.SetConfigRequest{Name: "placement.replicas", Value: "3"})
	want := []string{"placement.replicas is now 3 (was 4)", "a shard with 3 replicas survives the failure of 1 store"}
	if !slices.Equal(got.GetStatement(), want) {
		t.Errorf("got %v, %v; want %q", got, err, want)
	}
}
