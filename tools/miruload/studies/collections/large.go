package collections

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// These calls leave the size of a collection unchanged, so that a small collection stays small.
var (
	addAndDeleteField = call{"HSET of a new field, HDEL", hash, 0, func(ctx context.Context, s *server, key string, _ int) error {
		n := s.next()
		if err := s.expect(ctx, 1, "HSET", key, member(n), value(n)); err != nil {
			return err
		}
		return s.expect(ctx, 1, "HDEL", key, member(n))
	}}
	pushAndPop = call{"LPUSH, RPOP", list, 0, func(ctx context.Context, s *server, key string, size int) error {
		if err := push.run(ctx, s, key, size); err != nil {
			return err
		}
		return s.write(ctx, "RPOP", key).Err() // this fails if the list is empty
	}}
	addAndPopMin = call{"ZADD of a new member, ZPOPMIN", zset, 0, func(ctx context.Context, s *server, key string, _ int) error {
		n := s.next()
		if err := s.expect(ctx, 1, "ZADD", key, n, member(n)); err != nil {
			return err
		}
		return s.write(ctx, "ZPOPMIN", key).Err()
	}}
	addAndTrim = call{"XADD with MAXLEN", stream, 0, func(ctx context.Context, s *server, key string, size int) error {
		return s.write(ctx, "XADD", key, "MAXLEN", size, "*", "v", value(s.next())).Err()
	}}
)

// The method "large" measures whether writes get slower as a collection grows. It runs the same commands on a large
// and a small collection in the same shard.
func (s *study) large(ctx context.Context) (result.Table, error) {
	table := result.Table{
		Title: "Large collections", Numbers: 1,
		Intro: fmt.Sprintf("All connections write one collection of %s elements, or one of %d. Each call keeps that size; some have two commands.",
			report.Count(float64(s.Elements)), smallSize),
	}
	var filled *kind
	// Keep changeScore before addAndPopMin in this list. changeScore needs the sorted set's initial members, and
	// addAndPopMin removes them.
	for _, c := range []call{pushAndPop, addAndTrim, changeField, addAndDeleteField, changeScore, addAndPopMin} {
		largeKey, smallKey := "{"+c.kind.name+"}/large", "{"+c.kind.name+"}/small"
		if c.kind != filled {
			s.Say("filling a %s", c.kind.name)
			began := time.Now()
			if err := errors.Join(s.ours.fill(ctx, c.kind, s.Elements, largeKey), s.ours.fill(ctx, c.kind, smallSize, smallKey)); err != nil {
				return table, fmt.Errorf("fill a %s: %w", c.kind.name, err)
			}
			s.Say("filled in %v", time.Since(began).Round(time.Millisecond))
			filled = c.kind
		}
		large := s.load(c.name+", large", s.ours, c, s.Elements, largeKey)
		small := s.load(c.name+", small", s.ours, c, smallSize, smallKey)
		if err := s.addRow(ctx, &table, c, large, "small", small); err != nil {
			return table, err
		}
	}
	return table, nil
}
