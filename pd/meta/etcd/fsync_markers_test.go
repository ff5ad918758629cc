package etcd

import (
	"errors"
	"os"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/fsynctest"
)

// withMember runs a test on the directory of a member whose etcd does not run.
func withMember(t *testing.T, body func(*fsynctest.Disk, Config, *Server) error) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		c := Config{Dir: disk.Path(".")}
		place, err := os.Open(c.Dir)
		if err = errors.Join(err, os.Mkdir(disk.Path("member"), 0o700)); err != nil {
			t.Fatal(err)
		}
		defer place.Close()
		disk.Settle()
		if err := body(disk, c, &Server{place: place}); err != nil {
			t.Fatal(err)
		}
	})
}

func TestTheMarkerOfAloneAndItsRemovalAreSynced(t *testing.T) {
	withMember(t, func(disk *fsynctest.Disk, c Config, s *Server) error {
		if err := s.noteAlone(c.Dir); err != nil {
			return err
		}
		disk.WantSyncs(aloneName, ".: alone member")
		_, err := c.dropsOthers()
		disk.WantDurable(".")
		return err
	})
}

func TestEachStepOfARelocationIsSynced(t *testing.T) {
	withMember(t, func(disk *fsynctest.Disk, c Config, s *Server) error {
		if err := c.beginRelocation(&Relocation{NewEtcd: true}); err != nil {
			return err
		}
		disk.WantDurable(relocationName, formerName, "member/snap")
		err := s.FinishRelocation()
		disk.WantDurable(".")
		return err
	})
}

func TestTheRemovalOfTheOutdatedMarkIsSynced(t *testing.T) {
	withMember(t, func(disk *fsynctest.Disk, c Config, _ *Server) error {
		if err := os.WriteFile(c.outdatedMark(), nil, 0o600); err != nil {
			return err
		}
		disk.Settle()
		c.Alone = true
		err := c.setOutdatedAside(t.Context())
		disk.WantDurable("member")
		return err
	})
}
