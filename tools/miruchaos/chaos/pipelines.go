package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/miruchaos/protocols"
	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

const (
	// pipelineNamespace is the name of the workload's namespace, which has one shard. The clients of every
	// second router use it, and the others use the root.
	pipelineNamespace = "pipelines"
	pipelineLayouts   = 2
	pipelineCommands  = 8
	sendersPerRouter  = 2
	readersPerSender  = 2
)

// pipelines is a workload for checking that pipelined Redis commands take effect in order. Each command of a pipeline
// creates a key. Other connections wait until one of those keys appears, and then read the keys of the earlier
// commands. If an earlier key is missing but appears later, the commands ran out of order.
type pipelines struct {
	cluster      *cluster
	acknowledged []int // the number of acknowledged commands at each of the two routers
}

func runPipelines(ctx context.Context, c *cluster, r *rand.Rand) error {
	if err := c.createNamespaces(ctx, keyspace.Namespace{Name: pipelineNamespace}); err != nil {
		return fmt.Errorf("create a namespace: %w", err)
	}
	p := &pipelines{cluster: c, acknowledged: make([]int, pipelineLayouts)}
	if err := c.runRounds(ctx, r, p.runRound); err != nil {
		return err
	}
	if err := c.reportSplits(ctx); err != nil {
		return err
	}
	fmt.Fprintf(c.config.Out, "%s: %s over all shards and %d in a namespace of one shard; each took effect in its order\n",
		plural.Of(c.config.Rounds, "round"), plural.Of(p.acknowledged[0], "command"), p.acknowledged[1])
	return nil
}

func (p *pipelines) runRound(ctx context.Context, fault namedFault, r *rand.Rand) (said string, _ error) {
	c := p.cluster
	sending, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	var repaired atomic.Bool
	senders := make([]*sender, sendersPerRouter*len(c.entries()))
	for i := range senders {
		s := &sender{redis: protocols.OpenRedis(c.entries()[i/sendersPerRouter].entry.Redis), prefix: fmt.Sprintf("pipelines/%d/%d/", c.round, i)}
		defer s.redis.Close()
		senders[i] = s
		own := rand.New(rand.NewPCG(r.Uint64(), 0))
		running.Go(func() { s.run(sending, own, &repaired) })
	}
	defer running.Wait()
	defer stop()

	sleepRandom(r, 300, 400)
	said, err := fault.do(ctx, c, r)
	if err == nil {
		err = c.awaitRecovery(ctx)
	}
	if err != nil {
		return said, err
	}
	repaired.Store(true)
	if err := c.expect(ctx, "the pipelines do not resume", func(context.Context) error {
		if slices.ContainsFunc(senders, func(s *sender) bool { return !s.finished.Load() }) {
			return errors.New("a sender has had no pipeline acknowledged since the repair")
		}
		return nil
	}); err != nil {
		return said, err
	}
	total := 0
	for i, s := range senders {
		acknowledged, err := s.check(ctx, c)
		if err != nil {
			return said, err
		}
		p.acknowledged[i/sendersPerRouter%pipelineLayouts] += acknowledged
		total += acknowledged
	}
	return fmt.Sprintf("%s; %s acknowledged", said, plural.Of(total, "command")), nil
}

// sender sends one pipeline after another. Its goroutine owns s.sent until s.finished is set.
type sender struct {
	redis    protocols.Redis
	prefix   string
	sent     []*verdict.Pipeline
	finished atomic.Bool
}

// run sends pipelines. It stops once a pipeline that began after the fault's repair is acknowledged in full.
func (s *sender) run(ctx context.Context, r *rand.Rand, repaired *atomic.Bool) {
	for ctx.Err() == nil {
		last := repaired.Load()
		p := s.send(ctx, r)
		s.sent = append(s.sent, p)
		if last && !slices.Contains(p.Acknowledged, false) {
			s.finished.Store(true)
			return
		}
		sleepRandom(r, 0, 20)
	}
}

// send sends one pipeline. Until the replies arrive, it reads the pipeline's keys to check the order in which they
// appear.
func (s *sender) send(ctx context.Context, r *rand.Rand) *verdict.Pipeline {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	p := &verdict.Pipeline{}
	for nth := range pipelineCommands {
		p.Keys = append(p.Keys, fmt.Sprintf("%s%d/%d", s.prefix, len(s.sent), nth))
	}
	var answered atomic.Bool
	var reading sync.WaitGroup
	for range readersPerSender {
		later := 1 + r.IntN(pipelineCommands-1)
		reading.Go(func() { s.readBefore(ctx, p, later, &answered) })
	}
	acknowledged := s.redis.CreateInOrder(ctx, p.Keys, func(int) int { return r.Int() })
	answered.Store(true)
	reading.Wait()
	p.Acknowledged = acknowledged
	return p
}

// readBefore looks for pipelined commands that ran out of order. It waits until the key p.Keys[later] exists. It then
// reads the keys of all earlier commands, and records in p those that are missing.
func (s *sender) readBefore(ctx context.Context, p *verdict.Pipeline, later int, answered *atomic.Bool) {
	for pause := time.Duration(0); ; pause = min(2*pause+100*time.Microsecond, launch.PollInterval) {
		if exists, _ := s.redis.Exists(ctx, p.Keys[later]); exists { // after an error, just poll again
			break
		}
		if answered.Load() {
			return
		}
		time.Sleep(pause) // the reads must not flood a cluster that has a fault
	}
	var reading sync.WaitGroup
	for nth, key := range p.Keys[:later] {
		reading.Go(func() {
			if exists, err := s.redis.Exists(ctx, key); err == nil && !exists {
				p.Absent(nth, later)
			}
		})
	}
	reading.Wait()
}

// check reads the keys of all sent pipelines at the end of a fault. It fails if a command ran out of order, or if an
// acknowledged command is lost. It returns the number of acknowledged commands.
func (s *sender) check(ctx context.Context, c *cluster) (acknowledged int, _ error) {
	for _, p := range s.sent {
		for nth, key := range p.Keys {
			var exists bool
			if err := c.expect(ctx, "a key cannot be read", func(ctx context.Context) (err error) {
				exists, err = s.redis.Exists(ctx, key)
				return err
			}); err != nil {
				return 0, err
			}
			if err := p.Check(nth, exists); err != nil {
				return 0, Found{err.Error()}
			}
			if p.Acknowledged[nth] {
				acknowledged++
			}
		}
	}
	return acknowledged, nil
}
