package protocols

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
)

// implicit is embedded by the queues that need no command to create them.
type implicit struct{}

func (implicit) create(context.Context, *redis.Client) error { return nil }

// popping is embedded by the queues that forget an element as soon as a consumer takes it.
type popping struct{ implicit }

func (popping) finish(context.Context, *redis.Client, Delivery) (bool, error) { return false, nil }

// popped extracts the element from the reply to a command such as BRPOP. The reply is an array that starts with the
// key and the element.
func popped(cmd *redis.Cmd) (Delivery, error) {
	reply, err := cmd.Slice()
	if err != nil {
		return Delivery{}, err
	}
	if len(reply) < 2 {
		return Delivery{}, fmt.Errorf("%w: %v is no popped element", ErrMalformed, reply)
	}
	return Delivery{Text: textOrEmpty(reply[1])}, nil
}

// twoLists is a queue made of two lists. Consumers wait on both lists at once, and each producer always pushes to the
// same list.
type twoLists struct {
	popping
	keys [2]string
}

func (q twoLists) push(ctx context.Context, c *redis.Client, producer int, elements []Element) error {
	return c.LPush(ctx, q.keys[producer%2], textsOf(elements)...).Err()
}

func (q twoLists) take(ctx context.Context, c *redis.Client, _ string, wait time.Duration) (Delivery, error) {
	return popped(c.Do(ctx, "BRPOP", q.keys[0], q.keys[1], wait.Seconds()))
}

func (q twoLists) contents(ctx context.Context, c *redis.Client) (Contents, error) {
	first, second, err := readTwoLists(ctx, c, q.keys[0], q.keys[1])
	return Contents{Waiting: slices.Concat(first, second)}, err
}

func readTwoLists(ctx context.Context, c *redis.Client, firstKey, secondKey string) ([]string, []string, error) {
	var first, second *redis.StringSliceCmd
	err := multi(ctx, c, func(p redis.Pipeliner) {
		first = p.LRange(ctx, firstKey, 0, -1)
		second = p.LRange(ctx, secondKey, 0, -1)
	})
	return first.Val(), second.Val(), err
}

// sortedSet is a queue in a sorted set, with the elements' numbers as scores.
type sortedSet struct {
	popping
	key string
}

func (q sortedSet) push(ctx context.Context, c *redis.Client, _ int, elements []Element) error {
	var members []redis.Z
	for _, e := range elements {
		members = append(members, redis.Z{Score: float64(e.Number), Member: e.Text})
	}
	added, err := c.ZAdd(ctx, q.key, members...).Result()
	if err == nil && int(added) != len(elements) {
		return fmt.Errorf("%w: ZADD counts %d of %d new members", ErrMalformed, added, len(elements))
	}
	return err
}

func (q sortedSet) take(ctx context.Context, c *redis.Client, _ string, wait time.Duration) (Delivery, error) {
	return popped(c.Do(ctx, "BZPOPMIN", q.key, wait.Seconds()))
}

func (q sortedSet) contents(ctx context.Context, c *redis.Client) (Contents, error) {
	waiting, err := c.ZRange(ctx, q.key, 0, -1).Result()
	return Contents{Waiting: waiting}, err
}

// movingList is a queue in a list. Taking an element moves it to a second list.
type movingList struct {
	implicit
	waiting, held string
}

func (q movingList) push(ctx context.Context, c *redis.Client, _ int, elements []Element) error {
	return c.LPush(ctx, q.waiting, textsOf(elements)...).Err()
}

func (q movingList) take(ctx context.Context, c *redis.Client, _ string, wait time.Duration) (Delivery, error) {
	text, err := c.Do(ctx, "BLMOVE", q.waiting, q.held, "RIGHT", "LEFT", wait.Seconds()).Text()
	return Delivery{Text: text}, err
}

func (q movingList) finish(ctx context.Context, c *redis.Client, d Delivery) (bool, error) {
	removed, err := c.LRem(ctx, q.held, 1, d.Text).Result()
	return removed == 1, err
}

func (q movingList) contents(ctx context.Context, c *redis.Client) (Contents, error) {
	waiting, held, err := readTwoLists(ctx, c, q.waiting, q.held)
	return Contents{waiting, held}, err
}

// stream is a queue built from a Redis stream with one consumer group. An entry that was read stays pending in the
// group, until Finish deletes it.
type stream struct{ key string }

const (
	streamGroup = "workers"
	streamField = "text"
)

func (q stream) create(ctx context.Context, c *redis.Client) error {
	err := c.XGroupCreateMkStream(ctx, q.key, streamGroup, "0").Err()
	if redis.HasErrorPrefix(err, "BUSYGROUP") {
		return nil
	}
	return err
}

func (q stream) push(ctx context.Context, c *redis.Client, _ int, elements []Element) error {
	entry := func(e Element) *redis.XAddArgs {
		return &redis.XAddArgs{Stream: q.key, Values: []string{streamField, e.Text}}
	}
	if len(elements) == 1 {
		return c.XAdd(ctx, entry(elements[0])).Err()
	}
	return multi(ctx, c, func(p redis.Pipeliner) {
		for _, e := range elements {
			p.XAdd(ctx, entry(e))
		}
	})
}

func (q stream) take(ctx context.Context, c *redis.Client, consumer string, wait time.Duration) (Delivery, error) {
	args := &redis.XReadGroupArgs{Group: streamGroup, Consumer: consumer, Streams: []string{q.key, ">"}, Count: 1, Block: wait}
	streams, err := c.XReadGroup(ctx, args).Result()
	if err != nil {
		return Delivery{}, err
	}
	if len(streams) != 1 || len(streams[0].Messages) != 1 {
		return Delivery{}, fmt.Errorf("%w: XREADGROUP COUNT 1 returns %v", ErrMalformed, streams)
	}
	entry := streams[0].Messages[0]
	return Delivery{Text: textOrEmpty(entry.Values[streamField]), id: entry.ID}, nil
}

func (q stream) finish(ctx context.Context, c *redis.Client, d Delivery) (bool, error) {
	var acknowledged, deleted *redis.IntCmd
	err := multi(ctx, c, func(p redis.Pipeliner) {
		acknowledged = p.XAck(ctx, q.key, streamGroup, d.id)
		deleted = p.XDel(ctx, q.key, d.id)
	})
	return acknowledged.Val() == 1 && deleted.Val() == 1, err
}

func (q stream) contents(ctx context.Context, c *redis.Client) (contents Contents, _ error) {
	var entries *redis.XMessageSliceCmd
	var pending *redis.XPendingExtCmd
	err := multi(ctx, c, func(p redis.Pipeliner) {
		entries = p.XRange(ctx, q.key, "-", "+")
		pending = p.XPendingExt(ctx, &redis.XPendingExtArgs{Stream: q.key, Group: streamGroup, Start: "-", End: "+", Count: 1 << 20})
	})
	if err != nil {
		return contents, err
	}
	for _, entry := range entries.Val() {
		text := textOrEmpty(entry.Values[streamField])
		if slices.ContainsFunc(pending.Val(), func(p redis.XPendingExt) bool { return p.ID == entry.ID }) {
			contents.Held = append(contents.Held, text)
		} else {
			contents.Waiting = append(contents.Waiting, text)
		}
	}
	if len(contents.Held) != len(pending.Val()) {
		return contents, fmt.Errorf("%w: %d entries are pending, and the stream has %d of them", ErrMalformed, len(pending.Val()), len(contents.Held))
	}
	return contents, nil
}

// jobs is a queue that imitates Redis job-queue libraries. Each job is stored as a hash, whose key contains the job's
// ID. A set holds the IDs of all jobs, a list holds those of the waiting jobs, and a sorted set holds those of the
// taken jobs.
type jobs struct {
	implicit
	prefix string
}

// In these scripts, KEYS[1] is the list of waiting jobs, KEYS[2] the sorted set of taken jobs, and KEYS[3] the set of
// all jobs. ARGV[1] is the queue's key prefix.
var (
	addJobs = redis.NewScript(`
for i = 2, #ARGV, 2 do
	redis.call('HSET', ARGV[1] .. ARGV[i], 'text', ARGV[i + 1])
	redis.call('SADD', KEYS[3], ARGV[i])
	redis.call('LPUSH', KEYS[1], ARGV[i])
end
return 1`)

	takeJob = redis.NewScript(`
local id = redis.call('RPOP', KEYS[1])
if not id then return false end
redis.call('ZADD', KEYS[2], id, id)
return {id, redis.call('HGET', ARGV[1] .. id, 'text') or 'missing'}`)

	finishJob = redis.NewScript(`
return redis.call('ZREM', KEYS[2], ARGV[2]) + redis.call('SREM', KEYS[3], ARGV[2]) + redis.call('DEL', ARGV[1] .. ARGV[2])`)

	listJobs = redis.NewScript(`
local waiting, held = redis.call('LRANGE', KEYS[1], 0, -1), redis.call('ZRANGE', KEYS[2], 0, -1)
if #waiting + #held ~= redis.call('SCARD', KEYS[3]) then
	return redis.error_reply('ERR the set of jobs differs from those that wait or are held')
end
local texts = {tostring(#waiting)}
for _, ids in ipairs({waiting, held}) do
	for _, id in ipairs(ids) do texts[#texts + 1] = redis.call('HGET', ARGV[1] .. id, 'text') or 'missing' end
end
return texts`)
)

func (q jobs) keys() []string {
	return []string{q.prefix + "waiting", q.prefix + "held", q.prefix + "all"}
}

// push adds jobs to the queue. Producers with an even number use a Lua script, and the others use MULTI.
func (q jobs) push(ctx context.Context, c *redis.Client, producer int, elements []Element) error {
	keys := q.keys()
	if producer%2 == 0 {
		args := []any{q.prefix}
		for _, e := range elements {
			args = append(args, e.Number, e.Text)
		}
		return addJobs.Run(ctx, c, keys, args...).Err()
	}
	return multi(ctx, c, func(p redis.Pipeliner) {
		for _, e := range elements {
			p.HSet(ctx, fmt.Sprint(q.prefix, e.Number), "text", e.Text)
			p.SAdd(ctx, keys[2], e.Number)
			p.LPush(ctx, keys[0], e.Number)
		}
	})
}

func (q jobs) take(ctx context.Context, c *redis.Client, _ string, _ time.Duration) (Delivery, error) {
	reply, err := takeJob.Run(ctx, c, q.keys(), q.prefix).StringSlice()
	if err != nil {
		return Delivery{}, err
	}
	return Delivery{id: reply[0], Text: reply[1]}, nil
}

func (q jobs) finish(ctx context.Context, c *redis.Client, d Delivery) (bool, error) {
	removed, err := finishJob.Run(ctx, c, q.keys(), q.prefix, d.id).Int()
	return removed == 3, err
}

func (q jobs) contents(ctx context.Context, c *redis.Client) (Contents, error) {
	reply, err := listJobs.Run(ctx, c, q.keys(), q.prefix).StringSlice()
	if err != nil {
		return Contents{}, err
	}
	waiting, err := strconv.Atoi(reply[0])
	return Contents{reply[1 : 1+waiting], reply[1+waiting:]}, err
}
