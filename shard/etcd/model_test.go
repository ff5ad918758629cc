package etcd_test

import (
	"cmp"
	"maps"
	"slices"

	"github.com/miruvor/miruvor/shard/etcd"
)

// model is an etcd that forgets nothing. It keeps a copy of all keys for each revision.
type model struct {
	revision, floor int64
	keys            modelKeys
	leases          map[int64]int64 // the TTL of each
	past            map[int64]modelKeys
	events          []etcd.Change
}

type modelKeys map[string]etcd.Change

func newModel() *model {
	return &model{revision: 1, floor: -1, keys: modelKeys{}, leases: map[int64]int64{}, past: map[int64]modelKeys{1: {}}}
}

func (m *model) clone() *model {
	return &model{m.revision, m.floor, maps.Clone(m.keys), maps.Clone(m.leases), maps.Clone(m.past), slices.Clip(m.events)}
}

func (keys modelKeys) in(s etcd.Span) (found []etcd.Change) {
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		from, end := string(s.Key), string(s.End)
		if (end == "" && key == from) || (end != "" && key >= from && (end == "\x00" || key < end)) {
			found = append(found, keys[key])
		}
	}
	return found
}

func (keys modelKeys) describe(s etcd.Span) (found []string) {
	for _, c := range keys.in(s) {
		found = append(found, describe(&c))
	}
	return found
}

// response is what an operation has seen, which is its result or its previous values, and the revision in its header.
type response struct {
	seen     []string
	revision int64
}

// apply returns the outcome, and a response for each operation that is not a Txn. After a refusal the model is unusable.
func (m *model) apply(c *etcd.Command) (out etcd.Outcome, responses []response) {
	before := len(m.events)
	ttl, leased := m.leases[c.Lease]
	switch {
	case c.Kind == etcd.Transact:
		responses = m.transact(&c.Txn, &out)
	case c.Kind == etcd.Grant && leased:
		out.Refusal = etcd.LeaseExists
	case c.Kind == etcd.Grant:
		out.TTL = max(c.TTL, 2)
		m.leases[c.Lease] = out.TTL
	case (c.Kind == etcd.Renew || c.Kind == etcd.Revoke) && !leased:
		out.Refusal = etcd.LeaseNotFound
	case c.Kind == etcd.Renew:
		out.TTL = ttl
	case c.Kind == etcd.Revoke:
		delete(m.leases, c.Lease)
		attached := slices.DeleteFunc(m.keys.in(allKeys), func(k etcd.Change) bool { return k.Lease != c.Lease })
		m.delete(attached, &out)
	case c.Kind == etcd.Compact && c.Revision <= m.floor:
		out.Refusal = etcd.Compacted
	case c.Kind == etcd.Compact && c.Revision > m.revision:
		out.Refusal = etcd.FutureRevision
	case c.Kind == etcd.Compact:
		m.floor = c.Revision
	}
	if out.Refusal != 0 {
		return etcd.Outcome{Refusal: out.Refusal, Revision: m.revision}, nil
	}
	if len(m.events) > before {
		m.revision++
		m.past[m.revision] = maps.Clone(m.keys)
	}
	out.Revision = m.revision
	return out, responses
}

func (m *model) transact(t *etcd.Txn, out *etcd.Outcome) (responses []response) {
	ops, before := m.choose(t, out), len(m.events)
	for _, op := range ops {
		out.Refusal = cmp.Or(out.Refusal, m.check(&op))
	}
	for _, op := range ops {
		if out.Refusal != 0 {
			return nil
		}
		r := response{seen: m.keys.describe(op.Span), revision: m.revision}
		switch {
		case op.Kind == etcd.Put:
			out.Refusal = m.check(&op)
			m.put(&op)
		case op.Kind == etcd.Delete:
			m.delete(m.keys.in(op.Span), out)
		case op.Revision > 0:
			r.seen = m.past[op.Revision].describe(op.Span)
		}
		if len(m.events) > before {
			r.revision++
		}
		responses = append(responses, r)
	}
	return responses
}

func (m *model) choose(t *etcd.Txn, out *etcd.Outcome) (chosen []etcd.Op) {
	ops, succeeded := t.Then, !slices.ContainsFunc(t.If, m.fails)
	if !succeeded {
		ops = t.Else
	}
	out.Branches = append(out.Branches, succeeded)
	for _, op := range ops {
		if op.Kind == etcd.Nested {
			chosen = append(chosen, m.choose(op.Txn, out)...)
		} else {
			chosen = append(chosen, op)
		}
	}
	return chosen
}

func (m *model) fails(c etcd.Compare) bool {
	keys := m.keys.in(c.Span)
	if len(keys) == 0 && c.Target == etcd.TargetValue {
		return true
	}
	if len(keys) == 0 {
		keys = []etcd.Change{{}}
	}
	return slices.ContainsFunc(keys, func(k etcd.Change) bool {
		order := cmp.Compare([]int64{k.Version, k.Create, k.At.Revision, 0, k.Lease}[c.Target], c.Number)
		if c.Target == etcd.TargetValue {
			order = cmp.Compare(string(k.Value), string(c.Value))
		}
		return ![]bool{order == 0, order > 0, order < 0, order != 0}[c.Relation]
	})
}

func (m *model) check(op *etcd.Op) etcd.Refusal {
	_, exists := m.keys[string(op.Key)]
	switch {
	case (op.IgnoreValue || op.IgnoreLease) && !exists:
		return etcd.KeyNotFound
	case op.Lease != 0 && m.leases[op.Lease] == 0:
		return etcd.LeaseNotFound
	case op.Revision > m.revision:
		return etcd.FutureRevision
	case op.Revision != 0 && op.Revision < m.floor:
		return etcd.Compacted
	}
	return 0
}

func (m *model) put(op *etcd.Op) {
	c := m.keys[string(op.Key)]
	c.Key, c.At.Revision, c.Create, c.Version = op.Key, m.revision+1, cmp.Or(c.Create, m.revision+1), c.Version+1
	if !op.IgnoreValue {
		c.Value = op.Value
	}
	if !op.IgnoreLease {
		c.Lease = op.Lease
	}
	m.keys[string(op.Key)] = c
	m.events = append(m.events, c)
}

func (m *model) delete(keys []etcd.Change, out *etcd.Outcome) {
	for _, c := range keys {
		delete(m.keys, string(c.Key))
		m.events = append(m.events, etcd.Change{Entry: etcd.Entry{At: etcd.Position{Revision: m.revision + 1}}, Key: c.Key})
	}
	out.Deleted = append(out.Deleted, uint32(len(keys)))
}

func (m *model) jump(to int64) {
	m.revision, m.floor = to, to
	m.past[to] = maps.Clone(m.keys)
}
