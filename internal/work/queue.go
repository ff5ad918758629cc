package work

import "slices"

// Queue hands out waiting items so that tenants get equal shares of work. Namespaces share equally, and so do the users
// within one. The items of one tenant keep their order.
//
// The next item is that of the tenant who has been charged least. A cost is often known only afterwards, so the caller
// charges an estimate when it pops an item, and the difference later. A tenant saves up nothing while it is idle, and
// owes nothing for the time in which it was alone.
//
// Push, Pop and Charge take time logarithmic in the tenants that wait. Pop also visits each tenant that it passes over.
//
// The zero value is an empty queue. It is not safe for concurrent use.
type Queue[T any] struct {
	namespaces shares[shares[[]T]]
	length     int
}

// Len returns how many items wait.
func (q *Queue[T]) Len() int { return q.length }

// Waiting returns how many items of one tenant wait.
func (q *Queue[T]) Waiting(t Tenant) int {
	if namespace := q.namespaces.byID[t.Namespace]; namespace != nil {
		if user := namespace.holds.byID[t.User]; user != nil {
			return user.waiting
		}
	}
	return 0
}

// Push adds an item behind the tenant's earlier ones.
func (q *Queue[T]) Push(t Tenant, item T) {
	namespace := q.namespaces.of(t.Namespace)
	user := namespace.holds.of(t.User)
	user.holds = append(user.holds, item)
	q.count(namespace, user, 1)
}

// PushFront adds an item ahead of the tenant's earlier ones.
func (q *Queue[T]) PushFront(t Tenant, item T) {
	namespace := q.namespaces.of(t.Namespace)
	user := namespace.holds.of(t.User)
	user.holds = slices.Insert(user.holds, 0, item)
	q.count(namespace, user, 1)
}

// Peek returns the item that Pop(nil) would remove.
func (q *Queue[T]) Peek() (item T, ok bool) {
	namespace := q.namespaces.next(func(*share[shares[[]T]]) bool { return true })
	if namespace == nil {
		return item, false
	}
	return namespace.holds.next(func(*share[[]T]) bool { return true }).holds[0], true
}

// Pop removes the item whose turn it is. If mayStart is not nil, Pop passes over the tenants whose first item it refuses.
// mayStart must not use the queue.
func (q *Queue[T]) Pop(mayStart func(Tenant, T) bool) (item T, t Tenant, ok bool) {
	var user *share[[]T]
	namespace := q.namespaces.next(func(n *share[shares[[]T]]) bool {
		found := n.holds.next(func(u *share[[]T]) bool {
			return mayStart == nil || mayStart(Tenant{n.id, u.id}, u.holds[0])
		})
		if found != nil {
			user = found
		}
		return found != nil
	})
	if namespace == nil {
		return item, t, false
	}
	item = user.holds[0]
	clear(user.holds[:1])
	if len(user.holds) == 1 {
		user.holds = user.holds[:0] // A tenant with one item at a time thus allocates nothing.
	} else {
		user.holds = user.holds[1:]
	}
	q.namespaces.serve(namespace)
	namespace.holds.serve(user)
	q.count(namespace, user, -1)
	return item, Tenant{namespace.id, user.id}, true
}

// Charge adds work to what a tenant has had. A negative amount corrects an estimate that was too high.
func (q *Queue[T]) Charge(t Tenant, amount Units) {
	namespace := q.namespaces.of(t.Namespace)
	q.namespaces.add(namespace, amount)
	namespace.holds.add(namespace.holds.of(t.User), amount)
}

// Remove takes out the items for which gone returns true. gone must not use the queue.
func (q *Queue[T]) Remove(gone func(T) bool) {
	for _, namespace := range slices.Clone(q.namespaces.active) {
		for _, user := range slices.Clone(namespace.holds.active) {
			user.holds = slices.DeleteFunc(user.holds, gone)
			q.count(namespace, user, len(user.holds)-user.waiting)
		}
	}
}

// Heaviest returns the tenant that is furthest ahead of its share. Those who wait have mostly waited for that one.
func (q *Queue[T]) Heaviest() (t Tenant) {
	if namespace := q.namespaces.heaviest(); namespace != nil {
		t.Namespace = namespace.id
		if user := namespace.holds.heaviest(); user != nil {
			t.User = user.id
		}
	}
	return t
}

func (q *Queue[T]) count(namespace *share[shares[[]T]], user *share[[]T], items int) {
	q.length += items
	q.namespaces.count(namespace, items)
	namespace.holds.count(user, items)
}
