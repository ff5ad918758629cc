package daemons

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestABackupWithoutACutNoticesAReplacementWithinIt(t *testing.T) {
	withGrowingShop(t, func(s *growingShop) {
		ctx, earlier := s.t.Context(), s.t.TempDir()
		for i := range 10 {
			s.say(fmt.Sprint("set key", i, " ", strings.Repeat("v", 100<<10)), "OK")
		}
		s.must(s.miructl(ctx, "backup create", earlier))
		for command, want := range map[string]string{
			"user add other --no-password":                                    "<nil>",
			"backup restore " + earlier + " --namespace shop --replace --yes": "shop may have been restored during the backup",
		} {
			if err := s.duringBackup(ctx, command); !strings.Contains(fmt.Sprint(err), want) {
				s.t.Errorf("%s: the backup has ended with %v", command, err)
			}
		}
	})
}

// duringBackup runs a command from its beginning to its end within a slow backup, and returns the backup's result.
func (s *growingShop) duringBackup(ctx context.Context, command string) error {
	ended := s.begin("backup create --cut=off --rate 100KiB", s.t.TempDir())
	time.Sleep(time.Second) // in virtual time, until it has read the namespaces
	s.must(s.miructl(ctx, command))
	if len(ended) > 0 {
		s.t.Fatalf("the backup has ended too early: %v", <-ended)
	}
	return <-ended
}
