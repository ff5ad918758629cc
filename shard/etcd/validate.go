package etcd

import (
	"bytes"
	"slices"
	"sort"
)

// Validate returns the [Refusal] of a command that is wrong whatever the records hold, or nil.
func (c *Command) Validate() error {
	why := c.check()
	if why == 0 && c.Kind == Transact && c.Txn.HasDuplicates() {
		why = DuplicateKey
	}
	if why != 0 {
		return why
	}
	return nil
}

func (c *Command) check() Refusal {
	switch c.Kind {
	case Nothing, Jump, Renew, Revoke, Compact:
	case Create, SetHistory:
		if c.HistoryMs != 0 && (c.HistoryMs < MinHistoryMs || c.HistoryMs > MaxHistoryMs) {
			return BadHistory
		}
	case Grant:
		if c.TTL > MaxTTL {
			return TTLTooLarge
		}
	case Transact:
		opsLeft := MaxOps
		if why := c.Txn.check(1, &opsLeft); why != 0 {
			return why
		}
		if c.sizeBound() >= MaxCommandBytes {
			return TooLarge
		}
	default:
		return Malformed
	}
	return 0
}

func (t *Txn) check(depth int, opsLeft *int) Refusal {
	*opsLeft -= len(t.If) + len(t.Then) + len(t.Else)
	if *opsLeft < 0 || depth > MaxDepth {
		return TooManyOps
	}
	for i := range t.If {
		if len(t.If[i].Key) == 0 {
			return EmptyKey
		}
	}
	for _, ops := range [...][]Op{t.Then, t.Else} {
		for i := range ops {
			if why := ops[i].check(depth, opsLeft); why != 0 {
				return why
			}
		}
	}
	return 0
}

func (op *Op) check(depth int, opsLeft *int) Refusal {
	switch {
	case op.Kind >= opKinds || (op.Kind == Nested && op.Txn == nil):
		return Malformed
	case op.Kind == Nested:
		return op.Txn.check(depth+1, opsLeft)
	case op.Kind == Get:
		return 0
	case len(op.Key) == 0:
		return EmptyKey
	case op.Kind == Delete:
		return 0
	case op.IgnoreValue && len(op.Value) > 0:
		return ValueProvided
	case op.IgnoreLease && op.Lease != 0:
		return LeaseProvided
	case len(op.Key) > MaxKey:
		return KeyTooLong
	case len(op.Value) > MaxValue:
		return TooLarge
	}
	return 0
}

// HasDuplicates reports whether etcd refuses the Txn, because one run of it could put a key twice, or put and delete it.
//
// Like etcd, it overlooks a deletion of all keys from some key on, and one in a nested Txn that follows the nested Txn
// with the put. [Apply] runs such operations in their order.
func (t *Txn) HasDuplicates() bool {
	for _, ops := range [...][]Op{t.Then, t.Else} {
		if len(ops) == 1 && ops[0].Kind != Nested {
			continue
		}
		if _, ok := writesOf(ops); !ok {
			return true
		}
	}
	return false
}

// writeSet holds what a branch may write.
type writeSet struct {
	puts map[string]bool
	// deletes are in order, and neither overlap nor touch. Each has an end.
	deletes []Span
}

// writesOf returns false if it meets a duplicate.
func writesOf(ops []Op) (w writeSet, ok bool) {
	for i := range ops {
		if ops[i].Kind == Delete && !ops[i].isOpen() {
			w.addDelete(ops[i].Span)
		}
	}
	for i := range ops {
		if ops[i].Kind == Nested && !w.addNested(ops[i].Txn) {
			return w, false
		}
	}
	for i := range ops {
		if ops[i].Kind == Put && !w.addPut(ops[i].Key) {
			return w, false
		}
	}
	return w, true
}

func (w *writeSet) addNested(t *Txn) bool {
	then, thenOK := writesOf(t.Then)
	otherwise, otherwiseOK := writesOf(t.Else)
	if !thenOK || !otherwiseOK {
		return false
	}
	for key := range then.puts {
		delete(otherwise.puts, key) // only one of the branches runs
	}
	for _, puts := range [...]map[string]bool{then.puts, otherwise.puts} {
		for key := range puts {
			if !w.addPut([]byte(key)) {
				return false
			}
		}
	}
	for _, s := range slices.Concat(then.deletes, otherwise.deletes) {
		w.addDelete(s)
	}
	return true
}

func (w *writeSet) addDelete(s Span) {
	if s.IsPoint() {
		s.End = append(slices.Clip(s.Key), 0)
	}
	if bytes.Compare(s.Key, s.End) >= 0 {
		return
	}
	from := sort.Search(len(w.deletes), func(i int) bool { return bytes.Compare(w.deletes[i].End, s.Key) >= 0 })
	to := w.deletesUpTo(s.End)
	if from < to && bytes.Compare(w.deletes[from].Key, s.Key) < 0 {
		s.Key = w.deletes[from].Key
	}
	if from < to && bytes.Compare(w.deletes[to-1].End, s.End) > 0 {
		s.End = w.deletes[to-1].End
	}
	w.deletes = slices.Replace(w.deletes, from, to, s)
}

// deletesUpTo counts the deletions that start at or before a key.
func (w *writeSet) deletesUpTo(key []byte) int {
	return sort.Search(len(w.deletes), func(i int) bool { return bytes.Compare(w.deletes[i].Key, key) > 0 })
}

func (w *writeSet) isDeleted(key []byte) bool {
	n := w.deletesUpTo(key)
	return n > 0 && w.deletes[n-1].Contains(key)
}

func (w *writeSet) addPut(key []byte) bool {
	if w.puts[string(key)] || w.isDeleted(key) {
		return false
	}
	if w.puts == nil {
		w.puts = map[string]bool{}
	}
	w.puts[string(key)] = true
	return true
}
