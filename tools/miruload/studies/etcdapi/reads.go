package etcdapi

import (
	"context"
	"fmt"
	"math/rand/v2"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

const (
	podPrefix = "/registry/pods/default/"
	// pageKeys is the size of the pages that Kubernetes' clients ask for.
	pageKeys = 500
	getters  = 8
	fillers  = 32
	// maxPods is the number of keys that podKey gives in ascending order.
	maxPods = 10_000_000
)

func podKey(n int) string { return fmt.Sprintf("%spod-%07d", podPrefix, n) }

func (s *study) reads(ctx context.Context) (table result.Table, _ error) {
	systems, err := s.start(ctx)
	if err != nil {
		return table, err
	}
	for _, sys := range systems {
		if err := s.fill(ctx, sys); err != nil {
			return table, fmt.Errorf("fill %s: %w", sys.name, err)
		}
	}
	table = result.Table{Title: "Reads", Numbers: 2, Intro: fmt.Sprintf(
		"Linearizable reads of %s keys. Gets come from %d clients, and the others from one for each endpoint. "+
			"Each list and count includes a put of another key.", report.Count(float64(s.Keys)), getters)}
	for _, request := range []struct {
		name    string
		callers int
		// read returns the number of keys that it has seen, which must be "keys".
		read func(context.Context, *clientv3.Client) (int, error)
		keys int
	}{
		{"get", getters, s.get, 1},
		{"list", 3, afterPut(list), s.Keys},
		{fmt.Sprint("list in pages of ", pageKeys), 3, afterPut(listInPages), s.Keys},
		{"count", 3, afterPut(count), s.Keys},
		{"first count", 3, afterPut(firstCount), s.Keys},
	} {
		var loads []*runner.Load
		for _, sys := range systems {
			call := func(ctx context.Context, caller int) error {
				keys, err := request.read(ctx, sys.clientOf(caller))
				if err == nil && keys != request.keys {
					return runner.CheckError{Err: fmt.Errorf("it has %d keys instead of %d", keys, request.keys)}
				}
				return err
			}
			loads = append(loads, &runner.Load{Name: request.name + " on " + sys.name, Cluster: sys.cluster, Callers: request.callers, Call: call})
		}
		if err := s.Compare(ctx, loads...); err != nil {
			return table, err
		}
		addRows(&table, request.name, systems, loads)
	}
	return table, nil
}

// fill gives each key a revision of its own, as Kubernetes does.
func (s *study) fill(ctx context.Context, sys *system) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(fillers)
	for n := 0; n < s.Keys && ctx.Err() == nil; n++ {
		group.Go(func() error {
			_, err := sys.clientOf(n).Put(ctx, podKey(n), s.value())
			return err
		})
	}
	return group.Wait()
}

func (s *study) get(ctx context.Context, c *clientv3.Client) (int, error) {
	got, err := c.Get(ctx, podKey(rand.IntN(s.Keys)))
	if err != nil {
		return 0, err
	}
	return len(got.Kvs), nil
}

// afterPut moves the revision before each read, as a cluster in use does. A router would otherwise answer a count from memory.
func afterPut(read func(context.Context, *clientv3.Client) (int, error)) func(context.Context, *clientv3.Client) (int, error) {
	return func(ctx context.Context, c *clientv3.Client) (int, error) {
		if _, err := c.Put(ctx, "/registry/other", ""); err != nil {
			return 0, err
		}
		return read(ctx, c)
	}
}

func list(ctx context.Context, c *clientv3.Client) (int, error) {
	got, err := c.Get(ctx, podPrefix, clientv3.WithPrefix())
	if err != nil {
		return 0, err
	}
	return len(got.Kvs), nil
}

func listInPages(ctx context.Context, c *clientv3.Client) (keys int, _ error) {
	from, end, revision := podPrefix, clientv3.GetPrefixRangeEnd(podPrefix), int64(0)
	for {
		page, err := c.Get(ctx, from, clientv3.WithRange(end), clientv3.WithLimit(pageKeys), clientv3.WithRev(revision))
		if err != nil {
			return 0, err
		}
		keys += len(page.Kvs)
		if !page.More || len(page.Kvs) == 0 {
			return keys, nil
		}
		if revision == 0 {
			revision = page.Header.Revision
		}
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
}

func count(ctx context.Context, c *clientv3.Client) (int, error) {
	got, err := c.Get(ctx, podPrefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		return 0, err
	}
	return int(got.Count), nil
}

// firstCount gives the same keys another end each time, so that no router has counted the range before.
func firstCount(ctx context.Context, c *clientv3.Client) (int, error) {
	got, err := c.Get(ctx, podPrefix, clientv3.WithRange(fmt.Sprint(podPrefix, "~", rand.Uint64())), clientv3.WithCountOnly())
	if err != nil {
		return 0, err
	}
	return int(got.Count), nil
}
