package protocols

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/redis/go-redis/v9"
)

// Hash is the key of the workload's large Redis hash. Each write gives all fields the same value, so that a reader
// can detect a partly applied write.
type Hash string

const (
	// HashFields is the number of fields in the workload's large hash. A store keeps a large collection as a tree of
	// records. This many fields, with values of 100 bytes, make that tree three levels deep.
	HashFields = 600
	// SampledFields is the number of fields that Sample reads.
	SampledFields = 10
)

// HashWrite is a way to write a whole hash in one step.
type HashWrite int

// These are the ways in which the workload changes its Redis hash.
const (
	Overwrite   HashWrite = iota // HSET of all fields
	Recreate                     // DEL and HSET
	Delete                       // DEL
	SetAndClear                  // SET of a string, and DEL
	HashWrites                   // the number of kinds of write
)

// Deletes reports whether the write leaves no hash.
func (w HashWrite) Deletes() bool { return w == Delete || w == SetAndClear }

// Write sets all fields of the hash to the given value, or deletes the hash, depending on "how".
func (h Hash) Write(ctx context.Context, r Redis, how HashWrite, value string) error {
	key := string(h)
	var pairs []any
	for i := range HashFields {
		pairs = append(pairs, fmt.Sprint("field", i), value)
	}
	switch how {
	case Overwrite:
		return classify(r.client.HSet(ctx, key, pairs...).Err())
	case Recreate:
		return classify(multi(ctx, r.client, func(p redis.Pipeliner) {
			p.Del(ctx, key)
			p.HSet(ctx, key, pairs...)
		}))
	case SetAndClear:
		return classify(multi(ctx, r.client, func(p redis.Pipeliner) {
			p.Set(ctx, key, value, 0)
			p.Del(ctx, key)
		}))
	default:
		return classify(r.client.Del(ctx, key).Err())
	}
}

// Values reads all fields of the hash with HGETALL, and returns their values. The command runs at the shard's leader,
// whereas Sample tests reads that run in the router.
func (h Hash) Values(ctx context.Context, r Redis) ([]string, error) {
	all, err := r.client.HGetAll(ctx, string(h)).Result()
	return slices.Collect(maps.Values(all)), classify(err)
}

var sampleFields = redis.NewScript(`
local values = {}
for i = 0, ARGV[1] - 1 do values[#values + 1] = redis.call('HGET', KEYS[1], 'field' .. i) or nil end
return values`)

// Sample reads a few fields of the hash with a Lua script. The script runs in the router, which fetches the parts of
// a large hash one by one. So Sample tests that these separate reads give a consistent result.
func (h Hash) Sample(ctx context.Context, r Redis) ([]string, error) {
	values, err := sampleFields.Run(ctx, r.client, []string{string(h)}, SampledFields).StringSlice()
	return values, classify(err)
}
