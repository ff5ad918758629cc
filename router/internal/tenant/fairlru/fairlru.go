// Package fairlru orders the items of a cache for eviction, so that one user cannot push out the items
// of the others. The cache owns its List and locks it. The package imports nothing else of the router.
package fairlru

import (
	"container/list"

	"github.com/miruvor/miruvor/internal/budget"
)

// List chooses which item a cache should evict next. Each item has an owner and a weight. List finds the owner with
// the highest total weight, and picks that owner's least recently used item.
//
// The zero value is an empty List. A List is not safe for concurrent use.
type List[T any] struct {
	// lists has the items of each owner, with the most recently used one in front.
	lists map[string]*list.List
	// weights has the total weight of each owner's items.
	weights budget.Shared
}

// Item is a value in a List.
type Item[T any] struct {
	Value   T
	owner   string
	weight  int
	element *list.Element
}

// Push adds an item as its owner's most recently used one. The weight must be positive.
func (l *List[T]) Push(owner string, value T, weight int) *Item[T] {
	if l.lists == nil {
		l.lists = map[string]*list.List{}
	}
	if l.lists[owner] == nil {
		l.lists[owner] = list.New()
	}
	item := &Item[T]{Value: value, owner: owner, weight: weight}
	item.element = l.lists[owner].PushFront(item)
	l.weights.ForceAcquire(owner, weight)
	return item
}

// Weight returns the total weight of all items.
func (l *List[T]) Weight() int { return int(l.weights.Used()) }

// MoveToFront makes an item the last of its owner's items to be evicted.
func (l *List[T]) MoveToFront(item *Item[T]) { l.lists[item.owner].MoveToFront(item.element) }

// MoveToBack makes an item the first of its owner's items to be evicted.
func (l *List[T]) MoveToBack(item *Item[T]) { l.lists[item.owner].MoveToBack(item.element) }

// Victim returns the item to evict next. The list must not be empty.
func (l *List[T]) Victim() *Item[T] {
	return l.lists[l.weights.Largest()].Back().Value.(*Item[T])
}

// Remove takes an item out of the list.
func (l *List[T]) Remove(item *Item[T]) {
	l.lists[item.owner].Remove(item.element)
	if l.lists[item.owner].Len() == 0 {
		delete(l.lists, item.owner)
	}
	l.weights.Release(item.owner, item.weight)
}
