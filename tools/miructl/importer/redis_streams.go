package importer

import (
	"context"
	"fmt"
	"iter"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/shard/collection"
)

// properties holds the fields of a reply of XINFO. Older releases of Redis lack some of the fields.
type properties map[string]any

func propertiesOf(reply any) properties {
	p, list := properties{}, listOf(reply)
	for i := 0; i+1 < len(list); i += 2 {
		p[fmt.Sprint(list[i])] = list[i+1]
	}
	return p
}

// text returns a field as text. If the field is absent or null, it returns the second argument.
func (p properties) text(name, otherwise string) string {
	if p[name] == nil {
		return otherwise
	}
	return fmt.Sprint(p[name])
}

// timeBefore converts an idle time from Redis to a Unix timestamp, both in milliseconds. It subtracts idleMs from
// this machine's clock, so the Redis server's clock does not matter. The value -1 means "never", and is returned
// unchanged.
func timeBefore(idleMs any) string {
	ms, _ := idleMs.(int64)
	if ms == -1 {
		return "-1"
	}
	return strconv.FormatInt(max(0, time.Now().UnixMilli()-ms), 10)
}

// readStream reads a stream from Redis, and adds its parts to b in this order:
//   - the stream's metadata, such as its last ID
//   - the entries
//   - each consumer group, with its consumers and pending entries
func (r *Redis) readStream(ctx context.Context, key string, info *redis.Cmd, b *builder) error {
	if err := info.Err(); err != nil {
		return err
	}
	about := propertiesOf(info.Val())
	last := about.text("last-generated-id", "0-0")
	err := b.add(collection.StreamCounters, last, about.text("entries-added", about.text("length", "0")), about.text("max-deleted-entry-id", "0-0"))
	if err != nil {
		return err
	}
	request := func(from string, count int) []any { return []any{"xrange", key, from, last, "count", count} }
	for entry, err := range r.byID(ctx, b, 2, request) {
		if err != nil {
			return err
		}
		if err := b.add(append([]string{collection.StreamEntry, fmt.Sprint(entry[0])}, wordsOf(entry[1])...)...); err != nil {
			return err
		}
	}
	groups, err := r.client.Do(ctx, "xinfo", "groups", key).Slice()
	if err != nil {
		return err
	}
	for _, group := range groups {
		if err := r.readGroup(ctx, key, propertiesOf(group), b); err != nil {
			return err
		}
	}
	return nil
}

func (r *Redis) readGroup(ctx context.Context, key string, about properties, b *builder) error {
	group := about.text("name", "")
	if err := b.add(collection.StreamGroup, group, about.text("last-delivered-id", "0-0"), about.text("entries-read", "-1")); err != nil {
		return err
	}
	consumers, err := r.client.Do(ctx, "xinfo", "consumers", key, group).Slice()
	if err != nil {
		return err
	}
	known := map[string]bool{}
	addConsumer := func(name string, idle, inactive any) error {
		if known[name] {
			return nil
		}
		known[name] = true
		// Before Redis 7.2, XINFO CONSUMERS has no field "inactive". If that field is missing, use the value of
		// "idle" in its place.
		if inactive == nil {
			inactive = idle
		}
		return b.add(collection.StreamConsumer, group, name, timeBefore(idle), timeBefore(inactive))
	}
	for _, reply := range consumers {
		consumer := propertiesOf(reply)
		if err := addConsumer(consumer.text("name", ""), consumer["idle"], consumer["inactive"]); err != nil {
			return err
		}
	}
	request := func(from string, count int) []any { return []any{"xpending", key, group, from, "+", count} }
	for pending, err := range r.byID(ctx, b, 4, request) {
		if err != nil {
			return err
		}
		id, owner, idle, deliveries := fmt.Sprint(pending[0]), fmt.Sprint(pending[1]), pending[2], fmt.Sprint(pending[3])
		// Add the consumer that owns this pending entry, unless it was already added. The consumer may have joined
		// the group after XINFO CONSUMERS ran.
		if err := addConsumer(owner, idle, nil); err != nil {
			return err
		}
		if err := b.add(collection.StreamPending, group, id, owner, timeBefore(idle), deliveries); err != nil {
			return err
		}
	}
	return nil
}

// byID yields all items of XRANGE or XPENDING. It repeats the command, starting each time after the last ID that it
// has received. Each item must be an array that starts with the ID and has at least "width" elements.
func (r *Redis) byID(ctx context.Context, b *builder, width int, request func(from string, count int) []any) iter.Seq2[[]any, error] {
	return func(yield func([]any, error) bool) {
		for from, more := (collection.StreamID{}), true; more; {
			count := b.pageElements()
			page, err := r.client.Do(ctx, request(string(from.Text()), count)...).Slice()
			if err != nil {
				yield(nil, err)
				return
			}
			for _, reply := range page {
				id, ok := idOf(listOf(reply), width)
				if !ok {
					yield(nil, errMalformed)
					return
				}
				if !yield(listOf(reply), nil) {
					return
				}
				from, more = id.Next()
			}
			more = more && len(page) == count
		}
	}
}

func idOf(item []any, width int) (id collection.StreamID, ok bool) {
	if len(item) < width {
		return id, false
	}
	return collection.ParseStreamID(fmt.Append(nil, item[0]), 0)
}
