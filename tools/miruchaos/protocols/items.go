package protocols

import (
	"context"
	"fmt"
	"strings"

	"github.com/redis/go-redis/v9"
)

// Items is the Redis client of the backup workload. This workload creates and removes items, which are keys or
// elements of collections. Each item has a unique name.
type Items struct{ redisClient }

// OpenItems connects to a router.
func OpenItems(at Addrs) Items { return Items{redisClient{redis.NewClient(redisOptions(at.Redis))}} }

// Do runs one command, or several as one transaction.
func (d Items) Do(ctx context.Context, commands ...[]any) error {
	if len(commands) == 1 {
		return d.client.Do(ctx, commands[0]...).Err()
	}
	p := d.client.TxPipeline()
	for _, c := range commands {
		p.Do(ctx, c...)
	}
	_, err := p.Exec(ctx)
	return err
}

// Elements reads a collection, and adds one entry per element to the given map. For example, the field f of the hash
// h becomes the entry "h/f". The entry holds the element's value, its score, or its index in a list.
func (d Items) Elements(ctx context.Context, key string, into map[string]string) error {
	kind, err := d.client.Type(ctx, key).Result()
	if err != nil {
		return err
	}
	add := func(name, value any) { into[fmt.Sprint(key, "/", name)] += fmt.Sprint(value, ";") }
	switch kind {
	case "list", "set":
		read := map[string][]any{"list": {"LRANGE", key, 0, -1}, "set": {"SMEMBERS", key}}[kind]
		names, err := d.client.Do(ctx, read...).StringSlice()
		for rank, name := range names {
			add(name, map[string]int{"list": rank}[kind])
		}
		return err
	case "hash":
		fields, err := d.client.HGetAll(ctx, key).Result()
		for name, value := range fields {
			add(name, value)
		}
		return err
	case "zset":
		members, err := d.client.ZRangeWithScores(ctx, key, 0, -1).Result()
		for _, m := range members {
			add(m.Member, m.Score)
		}
		return err
	case "stream":
		entries, err := d.client.XRange(ctx, key, "-", "+").Result()
		for _, e := range entries {
			add(strings.TrimSuffix(e.ID, "-0"), e.Values)
		}
		return err
	}
	return nil
}
