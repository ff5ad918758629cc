package etcd_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/meta/etcd"
)

// The previous release's etcd refuses to start or to join if either version is higher.
func TestMembersKeepTheClusterAndStorageVersionsOfThePreviousRelease(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3} {
		t.Run(fmt.Sprint(n, " members"), func(t *testing.T) {
			t.Parallel()
			for _, s := range startAll(t, listed(t, n)...) {
				if cluster, storage := awaitVersions(t, s); cluster != "3.6.0" || storage != "3.6.0" {
					t.Errorf("the cluster version is %s and the storage version %s", cluster, storage)
				}
			}
		})
	}
}

// awaitVersions skips the version 3.0.0, which a new cluster has until all its members have answered.
func awaitVersions(t *testing.T, s *etcd.Server) (cluster, storage string) {
	waittest.UntilNil(t, "etcd has decided its versions", func() error {
		if cluster, storage = s.Versions(); cluster == "" || cluster == "3.0.0" || storage != cluster {
			return errors.New("cluster version " + cluster + ", storage version " + storage)
		}
		return nil
	})
	return cluster, storage
}
