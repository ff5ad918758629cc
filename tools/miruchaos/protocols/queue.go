package protocols

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// Redis is a pool of connections to one router, for the calls on queues and hashes. A call whose
// error matches history.ErrRefused had no effect.
type Redis struct{ client *redis.Client }

// OpenRedis returns a pool that connects when it is first used.
func OpenRedis(addr string) Redis { return Redis{redis.NewClient(redisOptions(addr))} }

// Close closes the connections.
func (r Redis) Close() error { return r.client.Close() }

// Queue is one way to build a queue from Redis commands. Its keys have no hash tags, so they may be in different
// shards.
type Queue struct {
	Name string
	// Reliable is true if taking an element does not delete it. The queue deletes the element only when the consumer
	// calls Finish.
	Reliable bool
	// Blocks says that Consumer.Take waits if the queue is empty.
	Blocks bool

	commands queueCommands
}

type queueCommands interface {
	create(ctx context.Context, c *redis.Client) error
	// push adds all elements or none, in order.
	push(ctx context.Context, c *redis.Client, producer int, elements []Element) error
	// take removes the next element, or returns redis.Nil if there is none. A wait of zero means no timeout.
	take(ctx context.Context, c *redis.Client, consumer string, wait time.Duration) (Delivery, error)
	finish(ctx context.Context, c *redis.Client, d Delivery) (removed bool, _ error)
	contents(ctx context.Context, c *redis.Client) (Contents, error)
}

// Element is what a producer pushes. The field Number is unique, and rises with each of a producer's elements.
type Element struct {
	Number int64
	Text   string
}

// Delivery is an element that a consumer has taken.
type Delivery struct {
	Text string
	id   string // identifies the element in Queue.Finish
}

// Contents lists the elements of a queue at one moment. Waiting has those that no consumer has taken. Held has those
// that were taken, but not yet acknowledged with Finish.
type Contents struct{ Waiting, Held []string }

// Queues returns one queue of each kind, with keys under a prefix.
func Queues(prefix string) []Queue {
	return []Queue{
		{Name: "BRPOP", Blocks: true, commands: twoLists{keys: [2]string{prefix + "left", prefix + "right"}}},
		{Name: "BZPOPMIN", Blocks: true, commands: sortedSet{key: prefix + "sorted"}},
		{Name: "BLMOVE", Blocks: true, Reliable: true, commands: movingList{waiting: prefix + "waiting", held: prefix + "held"}},
		{Name: "XREADGROUP", Blocks: true, Reliable: true, commands: stream{key: prefix + "stream"}},
		{Name: "EVAL", Reliable: true, commands: jobs{prefix: prefix + "jobs/"}},
	}
}

// Create prepares the queue. It may be repeated.
func (q Queue) Create(ctx context.Context, r Redis) error {
	return classify(q.commands.create(ctx, r.client))
}

// Push adds elements in order.
func (q Queue) Push(ctx context.Context, r Redis, producer int, elements []Element) error {
	return classify(q.commands.push(ctx, r.client, producer, elements))
}

// Finish acknowledges an element that a consumer has taken, so that the queue deletes it. It is needed only if
// q.Reliable is set.
func (q Queue) Finish(ctx context.Context, r Redis, d Delivery) (removed bool, _ error) {
	removed, err := q.commands.finish(ctx, r.client, d)
	return removed, classify(err)
}

// Contents reads the whole queue.
func (q Queue) Contents(ctx context.Context, r Redis) (Contents, error) {
	contents, err := q.commands.contents(ctx, r.client)
	return contents, classify(err)
}

// classify wraps the error of a Redis call for the checkers. If the call certainly had no effect, the result is a
// refusal. A network error or the reply UNKNOWN is returned unchanged. A correct cluster gives no other error reply,
// so any other becomes ErrMalformed.
func classify(err error) error {
	var reply redis.Error
	switch {
	case surelyNotDone(err):
		return refused{err}
	case errors.As(err, &reply) && !strings.HasPrefix(reply.Error(), "UNKNOWN "):
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return err
}

func multi(ctx context.Context, c *redis.Client, queue func(p redis.Pipeliner)) error {
	p := c.TxPipeline()
	queue(p)
	_, err := p.Exec(ctx)
	return err
}

func textsOf(elements []Element) (texts []any) {
	for _, e := range elements {
		texts = append(texts, e.Text)
	}
	return texts
}
