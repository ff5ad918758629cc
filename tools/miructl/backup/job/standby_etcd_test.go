package job

import (
	"errors"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/tools/miructl/admin/admintest"
)

func TestAMixedStandbyClosesOnlyItsEtcds(t *testing.T) {
	c, takenOver := admintest.New(t, withEtcd(true)), errors.New("taken over")
	s := &Standby{Cluster: c.Admin, Terminal: &admintest.Terminal{}}
	if names, err := s.etcds(t.Context()); err != nil || !slices.Equal(names, []string{"shop"}) {
		t.Errorf("its etcds are %v: %v", names, err)
	}
	if err := s.closeEtcds(t.Context(), func() error { return takenOver }); !errors.Is(err, takenOver) {
		t.Errorf("a process that was taken over gets %v", err)
	}
	expectShop(t, c, "shop", false)
	check(t, s.closeEtcds(t.Context(), func() error { return nil }))
	expectShop(t, c, "shop", true)
	if blog := c.Driver.Policy().Namespaces[0]; blog.Restoring != 0 {
		t.Errorf("the plain namespace is %v", blog)
	}
}
