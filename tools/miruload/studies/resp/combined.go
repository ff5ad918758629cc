package resp

import (
	"context"

	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// The method "combined" compares three setups:
//   - Miruvor with the router inside a store's process, and with lease reads
//   - Miruvor with its defaults
//   - Kvrocks with a disk sync for each write
func (s *study) combined(ctx context.Context) (result.Table, error) {
	table := result.Table{
		Title: "A combined process with leases", Numbers: 1,
		Intro: "All rows use a namespace of one shard. A row without a remark has the defaults: a separate router, and no leases. " +
			"In the others, the router runs in the process of the shard's leader.",
	}
	theirs, err := s.startPeers(ctx, &table, s.syncedKvrocks())
	if err != nil {
		return table, err
	}
	separate, err := s.startInNamespace(ctx, "by default", defaults)
	if err != nil {
		return table, err
	}
	combined, err := s.startInNamespace(ctx, "combined with leases", cluster.CombinedWithLeases())
	if err != nil {
		return table, err
	}
	s.Say("waiting for the leader to follow its traffic")
	if err := combined.cluster.AwaitLocalReads(ctx, func(ctx context.Context) error { return get.call(ctx, combined) }); err != nil {
		return table, err
	}
	for _, w := range []work{alone(get), get, getPipelined, alone(set), set} {
		if err := s.compareWithPeers(ctx, &table, w, separate, combined, theirs); err != nil {
			return table, err
		}
	}
	return table, nil
}

func (s *study) startInNamespace(ctx context.Context, name string, l cluster.Layout) (*server, error) {
	root, err := s.startMiruvor(ctx, name, l)
	if err != nil {
		return nil, err
	}
	srv, err := s.inNamespace(ctx, root)
	if err != nil {
		return nil, err
	}
	srv.name = name
	return srv, nil
}
