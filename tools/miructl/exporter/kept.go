package exporter

import (
	"context"
	"sync/atomic"

	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

// Differences finds the keys of the dataset that the target holds otherwise than the cluster. The target may have kept
// them from an earlier export, or from a client of its own. To show progress, it counts the compared keys in "done".
func (s *Dataset) Differences(ctx context.Context, target importer.Connection, done *atomic.Int64) (found Changes, _ error) {
	in, server := s.source.Namespace, importer.NewRedis(target, importer.Database{})
	defer server.Close()
	mirror, err := importer.OpenMirror(ctx, server, importer.Target{Cluster: s.source.Cluster, Options: bulk.Options{Inflight: compareInflight}}, in)
	if err != nil {
		return found, err
	}
	var page []importer.Key
	compare := func() error {
		mismatches, err := mirror.CompareKeys(ctx, page, done)
		for _, m := range mismatches {
			found.add(in, in.Database(m.Database).Key([]byte(m.Name)))
		}
		page = page[:0]
		return err
	}
	for e, err := range s.entries() {
		if err != nil {
			return found, err
		}
		if database, name, ok := in.Split(e.Key); ok && e.Omitted == "" {
			page = append(page, importer.Key{Database: database, Name: string(name)})
		}
		if len(page) < scanCount {
			continue
		}
		if err := compare(); err != nil {
			return found, err
		}
	}
	err = compare()
	return found, err
}
