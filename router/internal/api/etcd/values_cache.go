package etcd

import (
	"sync"

	"github.com/miruvor/miruvor/router/internal/tenant/fairlru"
)

// cache is a map with a bounded weight. It evicts the least recently used item of the owner that holds the most, so one
// namespace cannot push out the others. It is safe for concurrent use.
type cache[K comparable, V any] struct {
	maxWeight int

	mu    sync.Mutex
	items map[K]*fairlru.Item[cached[K, V]]
	order fairlru.List[cached[K, V]]
}

type cached[K comparable, V any] struct {
	key   K
	value V
}

func newCache[K comparable, V any](maxWeight int) *cache[K, V] {
	return &cache[K, V]{maxWeight: maxWeight, items: map[K]*fairlru.Item[cached[K, V]]{}}
}

func (c *cache[K, V]) get(key K) (value V, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	item := c.items[key]
	if item == nil {
		return value, false
	}
	c.order.MoveToFront(item)
	return item.Value.value, true
}

// put adds or replaces an item. It ignores one that would evict much of the cache.
func (c *cache[K, V]) put(owner string, key K, value V, weight int) {
	if weight > c.maxWeight/4 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if item := c.items[key]; item != nil {
		c.order.Remove(item)
	}
	for c.isFull(weight) {
		victim := c.order.Victim()
		c.order.Remove(victim)
		delete(c.items, victim.Value.key)
	}
	c.items[key] = c.order.Push(owner, cached[K, V]{key, value}, weight)
}

// isFull reports whether an item of this weight would evict another.
func (c *cache[K, V]) isFull(weight int) bool { return c.order.Weight()+weight > c.maxWeight }
