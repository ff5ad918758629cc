package collections

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"

	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// call is an operation on a collection, which a measurement repeats. The field "run" performs it once; its argument
// "size" is the collection's initial number of elements.
type call struct {
	name  string
	kind  *kind
	grows int // the number of elements that one call adds
	run   func(ctx context.Context, s *server, key string, size int) error
}

var (
	changeField = call{"HSET", hash, 0, func(ctx context.Context, s *server, key string, size int) error {
		return s.expect(ctx, 0, "HSET", key, member(rand.N(size)), value(s.next()))
	}}
	changeScore = call{"ZADD", zset, 0, func(ctx context.Context, s *server, key string, size int) error {
		score := rand.Float64() * float64(size)
		return s.expect(ctx, 1, "ZADD", key, "XX", "CH", score, member(rand.N(size)))
	}}
	push = call{"LPUSH", list, 1, func(ctx context.Context, s *server, key string, _ int) error {
		return s.write(ctx, "LPUSH", key, value(s.next())).Err()
	}}
	addEntry = call{"XADD", stream, 1, func(ctx context.Context, s *server, key string, _ int) error {
		return s.write(ctx, "XADD", key, "*", "v", value(s.next())).Err()
	}}
)

// small compares writes to many small collections on Miruvor with the same writes on Redis.
func (s *study) small(ctx context.Context) (result.Table, error) {
	table := result.Table{
		Title: "Small collections", Numbers: 1,
		Intro: fmt.Sprintf("Each call writes one of %s collections that start with %d elements. HSET and ZADD change an element, and the others add one. "+
			"Redis gets WAIT 1 in the same round trip.", report.Count(float64(s.Keys)), smallSize),
	}
	for _, c := range []call{changeField, push, changeScore, addEntry} {
		keys := make([]string, s.Keys)
		for i := range keys {
			keys[i] = fmt.Sprintf("small/%s/%07d", c.name, i)
		}
		if err := errors.Join(s.ours.fill(ctx, c.kind, smallSize, keys...), s.theirs.fill(ctx, c.kind, smallSize, keys...)); err != nil {
			return table, fmt.Errorf("fill the collections for %s: %w", c.name, err)
		}
		ours := s.load(c.name, s.ours, c, smallSize, keys...)
		theirs := s.load(c.name+" on Redis", s.theirs, c, smallSize, keys...)
		if err := s.addRow(ctx, &table, c, ours, "Redis", theirs); err != nil {
			return table, err
		}
	}
	return table, nil
}

// load returns a workload that repeats the operation c, each time on a key chosen at random. After the measurements,
// the workload checks that the collections hold the expected number of elements.
func (s *study) load(name string, on *server, c call, size int, keys ...string) *runner.Load {
	var calls atomic.Int64
	return &runner.Load{
		Name: name, Cluster: on.cluster, Callers: s.Callers,
		Call: func(ctx context.Context, _ int) error {
			calls.Add(1)
			return c.run(ctx, on, keys[rand.N(len(keys))], size)
		},
		Check: func(ctx context.Context) error {
			return on.checkElements(ctx, c.kind, size*len(keys)+c.grows*int(calls.Load()), keys...)
		},
	}
}
