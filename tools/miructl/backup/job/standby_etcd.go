package job

import (
	"cmp"
	"context"
	"fmt"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func (r *Standby) etcds(ctx context.Context) (names []string, _ error) {
	listed, err := r.Cluster.ListNamespaces(ctx)
	for _, status := range listed.GetNamespaces() {
		if n := status.GetNamespace(); n.GetEtcd() {
			names = append(names, n.Name)
		}
	}
	return names, err
}

// closeEtcds marks all etcds as being restored, because records of two times contradict each other. The delta that could
// tell which etcds it has changed may be unreadable.
func (r *Standby) closeEtcds(ctx context.Context, confirm func() error) error {
	var closed []string
	err := r.changePolicy(ctx, confirm, func(p *pdpb.AccessPolicy) {
		closed = nil
		for _, n := range p.Namespaces {
			if n.Etcd && !n.Removing {
				n.Restoring = cmp.Or(n.Restoring, p.Revision+1)
				closed = append(closed, n.Name)
			}
		}
	})
	if err != nil {
		return fmt.Errorf("close the etcds, which may be incomplete: %w", err)
	}
	for _, name := range closed {
		r.Terminal.Warnf("the etcd in namespace %s may be incomplete, so it %s", name, staysClosed(name))
	}
	return nil
}
