package collections

import (
	"context"
	"fmt"

	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// backlog is the number of elements that stay in a queue during a measurement. It is large enough that the queue is
// stored in several RocksDB records. Pops then delete whole records, and the benchmark measures the effect of those
// deletions.
const backlog = 1000

// aged compares two queues in the same shard: a new queue, and a queue through which many elements have already
// passed.
func (s *study) aged(ctx context.Context) (result.Table, error) {
	table := result.Table{
		Title: "Queues after many pops", Numbers: 1,
		Intro: fmt.Sprintf("All connections add to one queue of %s elements and pop from it. %s elements have passed through it before, in order. "+
			"The new queue is created for each turn.", report.Count(backlog), report.Count(float64(s.Elements))),
	}
	for _, c := range []call{pushAndPop, addAndPopMin} {
		agedKey, newKey := "{"+c.kind.name+"}/aged", "{"+c.kind.name+"}/new"
		s.Say("ageing a %s", c.kind.name)
		if err := s.age(ctx, c.kind, agedKey); err != nil {
			return table, fmt.Errorf("age a %s: %w", c.kind.name, err)
		}
		aged := s.load(c.name+", aged", s.ours, c, backlog, agedKey)
		fresh := s.load(c.name+", new", s.ours, c, backlog, newKey)
		fresh.Prepare = func(ctx context.Context) error {
			if err := s.ours.client.Del(ctx, newKey).Err(); err != nil {
				return err
			}
			return s.ours.fill(ctx, c.kind, backlog, newKey)
		}
		if err := s.addRow(ctx, &table, c, aged, "new", fresh); err != nil {
			return table, err
		}
	}
	return table, nil
}

// age simulates long use of a queue, by pushing and popping s.Elements elements in batches. It checks that the
// elements leave in order.
func (s *study) age(ctx context.Context, k *kind, key string) error {
	if err := s.ours.fill(ctx, k, backlog, key); err != nil {
		return err
	}
	for oldest := 0; oldest < s.Elements; oldest += backlog {
		if err := s.ours.addRange(ctx, k, key, oldest+backlog, oldest+2*backlog); err != nil {
			return err
		}
		if err := s.ours.popBacklog(ctx, k, key, oldest); err != nil {
			return err
		}
	}
	return nil
}

// popBacklog pops "backlog" elements from a queue, and checks their order. The elements are numbered, and must come
// out as oldest, oldest+1, and so on.
func (s *server) popBacklog(ctx context.Context, k *kind, key string, oldest int) error {
	var popped []string
	var err error
	name := value
	if k == list {
		popped, err = s.client.RPopCount(ctx, key, backlog).Result()
	} else {
		pop := s.client.ZPopMin(ctx, key, backlog)
		for _, z := range pop.Val() {
			popped = append(popped, fmt.Sprint(z.Member))
		}
		name, err = member, pop.Err()
	}
	if err != nil {
		return err
	}
	for i := range backlog {
		if i >= len(popped) || popped[i] != name(oldest+i) {
			return fmt.Errorf("safety violation: element %d did not leave the queue in its turn", oldest+i)
		}
	}
	return nil
}
