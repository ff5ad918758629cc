package job

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin/admintest"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func TestAStandbyRefusesTheFastMode(t *testing.T) {
	s := &Standby{Cluster: admintest.New(t, nil).Admin}
	s.Open = func() (backup.Location, backup.Identities, error) { return nil, nil, errors.New("it has begun") }
	admintest.ExpectExit(t, s.Follow(t.Context()), exit.CodeNo, "cannot have the fast mode")
	_, err := s.Reload(t.Context(), true)
	admintest.ExpectExit(t, err, exit.CodeNo, "cannot have the fast mode")
}

func TestAStandbyLosesTheLastNamespaceWithItsPrimary(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	primary := &Follow{Cluster: admintest.New(t, nil).Admin, Log: log, failing: map[string]bool{}}
	var attached backup.Attachments
	waittest.UntilNil(t, "the attachments are read", func() error {
		attached = primary.attachments(t.Context())
		return primary.unread
	})
	to := admintest.New(t, &pdpb.AccessPolicy{Namespaces: twoTenants().Namespaces})
	s := &Standby{Cluster: to.Admin, Log: log}
	check(t, s.copyPolicy(t.Context(), attached, backup.Final, func() error { return nil }))
	expectCluster(t, to, untouched)
}

func TestAHandOverToAWrongLocationStopsNoWrites(t *testing.T) {
	c := admintest.New(t, nil)
	m := &Mode{Cluster: c.Admin}
	_, err := m.HandOver(t.Context(), backup.Directory(t.TempDir()))
	admintest.ExpectExit(t, err, exit.CodeNo, "name the location")
	_, err = c.Put(t.Context(), []byte("k"), nil)
	check(t, err)
}
