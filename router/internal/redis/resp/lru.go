package resp

import (
	"container/list"

	"github.com/miruvor/miruvor/internal/budget"
)

// sharedLRU orders the items of a cache for eviction. Each user has a list, with the most recently
// used item in front. The user that holds the most loses first, so it cannot push out the others.
// The zero value is empty. It is not safe for concurrent use.
type sharedLRU[T any] struct {
	lists   map[string]*list.List
	weights budget.Shared
}

type lruItem[T any] struct {
	value   T
	owner   string
	weight  int
	element *list.Element
}

// push adds an item, whose weight must be positive.
func (l *sharedLRU[T]) push(owner string, value T, weight int) *lruItem[T] {
	if l.lists == nil {
		l.lists = map[string]*list.List{}
	}
	if l.lists[owner] == nil {
		l.lists[owner] = list.New()
	}
	item := &lruItem[T]{value: value, owner: owner, weight: weight}
	item.element = l.lists[owner].PushFront(item)
	l.weights.ForceAcquire(owner, weight)
	return item
}

func (l *sharedLRU[T]) weight() int { return int(l.weights.Used()) }

func (l *sharedLRU[T]) moveToFront(item *lruItem[T]) { l.lists[item.owner].MoveToFront(item.element) }

func (l *sharedLRU[T]) moveToBack(item *lruItem[T]) { l.lists[item.owner].MoveToBack(item.element) }

// victim returns the item to evict next. There must be one.
func (l *sharedLRU[T]) victim() *lruItem[T] {
	return l.lists[l.weights.Largest()].Back().Value.(*lruItem[T])
}

func (l *sharedLRU[T]) remove(item *lruItem[T]) {
	l.lists[item.owner].Remove(item.element)
	if l.lists[item.owner].Len() == 0 {
		delete(l.lists, item.owner)
	}
	l.weights.Release(item.owner, item.weight)
}
