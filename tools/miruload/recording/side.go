package recording

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

const (
	// feedRetain is the shortest that stores allow, so that trimming begins within the run.
	feedRetain = "1m"
	// watchedPrefix has no tag, so its watch makes every shard record.
	watchedPrefix = "watched/"
	watchTimeout  = 30 * time.Second
)

// side is one cluster and its client.
type side struct {
	cluster *cluster.Cluster
	kv      target.Watcher

	watching context.Context // ends with the watch
	endWatch context.CancelCauseFunc
	seen     chan struct{} // the watch has begun, or has got an event
	running  sync.WaitGroup
}

func startSide(ctx context.Context, binDir string) (*side, error) {
	running, err := cluster.Miruvor(ctx, binDir, "--store-flag=--feed-retain="+feedRetain)
	if err != nil {
		return nil, err
	}
	kv, err := target.Open(ctx, "miruvor", target.Options{Endpoints: running.Endpoints("miruvor")})
	if err != nil {
		running.Stop()
		return nil, err
	}
	s := &side{cluster: running, kv: kv.(target.Watcher), seen: make(chan struct{}, 1)}
	s.watching, s.endWatch = context.WithCancelCause(ctx)
	return s, nil
}

func (s *side) stop() {
	s.endWatch(nil)
	s.running.Wait()
	_ = s.kv.Close()
	s.cluster.Stop()
}

// watch makes the shards record until stop.
func (s *side) watch() error {
	signal := func() {
		select {
		case s.seen <- struct{}{}:
		default:
		}
	}
	s.running.Go(func() {
		s.endWatch(s.kv.Watch(s.watching, []byte(watchedPrefix), true, signal, func([]byte) { signal() }))
	})
	return s.awaitWatch()
}

// checkWatch proves that the watch has followed all puts: it still gets a change.
func (s *side) checkWatch(ctx context.Context) error {
	if err := s.kv.Put(ctx, []byte(watchedPrefix+"end"), nil); err != nil {
		return err
	}
	return s.awaitWatch()
}

func (s *side) awaitWatch() error {
	select {
	case <-s.seen:
		return nil
	case <-s.watching.Done():
		return fmt.Errorf("the watch has ended: %w", context.Cause(s.watching))
	case <-time.After(watchTimeout):
		return fmt.Errorf("the watch has been silent for %v", watchTimeout)
	}
}

// load puts random keys in a closed loop for one turn, and returns the number of puts.
func (s *side) load(ctx context.Context, c Config, one cell) (int64, error) {
	var puts atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	end := time.Now().Add(c.Turn)
	for range one.callers {
		group.Go(func() error {
			value := make([]byte, one.valueBytes)
			for first := true; first || time.Now().Before(end); first = false {
				workload.Filler(value, rand.Uint64())
				if err := s.kv.Put(ctx, fmt.Appendf(nil, "key/%012d", rand.N(c.Keys)), value); err != nil {
					return err
				}
				puts.Add(1)
			}
			return nil
		})
	}
	err := group.Wait()
	return puts.Load(), err
}
