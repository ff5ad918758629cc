package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/miruchaos/protocols"
	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

// queuesEvery is the pause between two steps of the queue workload. It limits the workload to 18,000 elements an
// hour. The limit matters because the test keeps every element in memory.
const queuesEvery = 200 * time.Millisecond

// pacedQueues is the endurance test's queue workload. It pushes to and pops from each kind of Redis queue in turn.
// Each queue is kept so large that it needs several records in the store. This tests that repairs and backups copy
// such collections correctly.
type pacedQueues struct {
	router    protocols.Redis
	queues    []*pacedQueue
	steps     int
	elements  int64
	malformed error // the first reply that a correct cluster could not give, even during a fault
}

type pacedQueue struct {
	queue
	consumer protocols.Consumer
	final    *protocols.Contents // the queue's contents after the workload has ended; nil until they are checked
}

func newPacedQueues(addr string) *pacedQueues {
	p := &pacedQueues{router: protocols.OpenRedis(addr)}
	for _, kind := range protocols.Queues("queues/") {
		p.queues = append(p.queues, &pacedQueue{
			queue:    queue{Queue: kind, verdict: verdict.Queue{Reliable: kind.Reliable}},
			consumer: protocols.Consumer{Queue: kind, Addr: addr, Name: "consumer"},
		})
	}
	return p
}

func (p *pacedQueues) create(ctx context.Context) error {
	for _, q := range p.queues {
		if err := q.Create(ctx, p.router); err != nil {
			return err
		}
	}
	return nil
}

func (p *pacedQueues) step(ctx context.Context) {
	q := p.queues[p.steps%len(p.queues)]
	p.steps++
	err := p.push(ctx, q)
	if err == nil && q.verdict.Counts().Pushed > burstElements {
		err = p.consume(ctx, q)
	}
	if errors.Is(err, protocols.ErrMalformed) && p.malformed == nil {
		p.malformed = q.found(err)
	}
}

// push adds enough elements to bring a queue's length up to burstElements, and always at least one.
func (p *pacedQueues) push(ctx context.Context, q *pacedQueue) error {
	var elements []protocols.Element
	var texts []string
	for range max(1, burstElements-q.verdict.Backlog()) {
		p.elements++
		text := fmt.Sprintf("%-*d", mostPadding, p.elements)
		elements = append(elements, protocols.Element{Number: p.elements, Text: text})
		texts = append(texts, text)
	}
	return q.verdict.Push(0, texts, func() error { return q.Push(ctx, p.router, 0, elements) })
}

func (p *pacedQueues) consume(ctx context.Context, q *pacedQueue) error {
	d, err := q.consumer.Take(ctx, time.Second)
	if errors.Is(err, protocols.ErrEmpty) {
		return nil
	}
	if err != nil {
		q.verdict.TakeFailed(err)
		return err
	}
	q.verdict.Took(0, d.Text)
	if !q.Reliable {
		return nil
	}
	removed, err := q.Finish(ctx, p.router, d)
	q.verdict.Finished(d.Text, removed, err)
	return err
}

func (p *pacedQueues) taken() (elements int) {
	for _, q := range p.queues {
		elements += q.verdict.Counts().Taken
	}
	return elements
}

func (p *pacedQueues) close() {
	for _, q := range p.queues {
		q.consumer.Close()
	}
	_ = p.router.Close() // Ignore the error, because the test checks only requests.
}

// check reads all queues through the given router, after the workload has ended. It marks wrong contents with
// launch.Fatal, so that the caller retries only failed reads.
func (p *pacedQueues) check(ctx context.Context, addr string) error {
	if p.malformed != nil {
		return launch.Fatal(p.malformed)
	}
	router := protocols.OpenRedis(addr)
	defer router.Close()
	for _, q := range p.queues {
		contents, err := q.Contents(ctx, router)
		if err == nil {
			err = q.check(contents)
		} else if !errors.Is(err, protocols.ErrMalformed) {
			return err
		}
		if err != nil {
			return launch.Fatal(q.found(err))
		}
	}
	return nil
}

// check verifies the contents of a queue. The first call compares them with the recorded pushes and pops. Later
// calls, such as after a restore, must see the same contents as the first.
func (q *pacedQueue) check(c protocols.Contents) error {
	slices.Sort(c.Held)
	if q.final == nil {
		q.final = &c
		return q.verdict.Check(c.Waiting, c.Held)
	}
	if !slices.Equal(c.Waiting, q.final.Waiting) || !slices.Equal(c.Held, q.final.Held) {
		return fmt.Errorf("its %d waiting and %d held elements differ from the %d and %d at the end of the load",
			len(c.Waiting), len(c.Held), len(q.final.Waiting), len(q.final.Held))
	}
	return nil
}
