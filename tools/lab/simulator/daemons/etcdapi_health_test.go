package daemons

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// checkHealth returns an error unless health has an entry of the kind exactly if one is wanted.
func (s *etcdScene) checkHealth(kind string, want bool) error {
	status, err := s.admin.ClusterStatus(s.ctx)
	all := slices.Concat(status.GetDetails(), status.GetNotices())
	if err == nil && slices.ContainsFunc(all, func(f *pdpb.Finding) bool { return f.Kind == kind }) != want {
		err = fmt.Errorf("health has %v, and %s should be among that: %t", all, kind, want)
	}
	return err
}

func TestEtcdWithoutAHeadIsReportedUntilItIsRemoved(t *testing.T) {
	withEtcd(t, 3, func(s *etcdScene) {
		s.must(s.checkHealth(pdpb.NoticeEtcdDurability, false))
		s.await(time.Second, func() error { return s.miructl(s.ctx, "cluster durability fast --yes") })
		s.must(s.checkHealth(pdpb.NoticeEtcdDurability, true))
		_, err := s.admin.EditAccess(s.ctx, func(p *pdpb.AccessPolicy) error {
			p.Namespaces = append(p.Namespaces, &pdpb.Namespace{Name: "lost", Id: 1 << 20, Etcd: true})
			return nil
		})
		s.must(err)
		s.await(time.Second, func() error { return s.checkHealth(pdpb.FindingEtcdHeadLost, true) })
		s.must(s.miructl(s.ctx, "namespace rm lost --yes"))
		s.must(s.checkHealth(pdpb.FindingEtcdHeadLost, false))
	})
}

// Timers do not fire while the stores' clocks are behind the shard's time.
func TestEtcdWhoseTrimmingHasStoppedIsReported(t *testing.T) {
	if testing.Short() {
		t.Skip("runs a cluster for 25 minutes of virtual time")
	}
	withEtcd(t, 3, func(s *etcdScene) {
		expectAfterWrites := func(lags bool) {
			for range 12 * 6 {
				s.compact(s.put("k", "v"))
				time.Sleep(10 * time.Second) // in virtual time
			}
			s.must(s.checkHealth(pdpb.FindingEtcdTrimLag, lags))
		}
		setClocks := func(offset time.Duration) {
			for _, store := range s.stores {
				s.must(store.SetClock(offset))
			}
		}
		expectAfterWrites(false)
		setClocks(-time.Hour)
		expectAfterWrites(true)
		setClocks(0)
		s.await(time.Second, func() error { return s.checkHealth(pdpb.FindingEtcdTrimLag, false) })
	})
}
