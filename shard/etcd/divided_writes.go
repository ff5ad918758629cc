package etcd

import (
	"bytes"
	"slices"
)

// beginTxnWrites follows a survey that has found the outcome.
func (m *machine) beginTxnWrites(x *transaction) (Outcome, error) {
	var ops []Op
	if x.deleted+len(x.changes) > 0 {
		for _, op := range x.ops {
			if op.Kind != Get {
				ops = append(ops, *op)
			}
		}
	}
	p := x.survey.progress
	p.Phase, p.From, p.Next = writing, nil, After(m.head.Revision)
	if err := m.write(&p, ops); err != nil || !m.head.Divided {
		return x.out, err
	}
	x.out.Pending = true
	e := newEncoder(maxFieldBytes + (&Txn{Then: ops}).sizeBound())
	e.ops(ops)
	return x.out, m.records.Put(m.prefix.Operations(), e)
}

// beginRevocation removes the timer at once, so the lease is not reaped again.
func (m *machine) beginRevocation(id int64, keys int) (Outcome, error) {
	p, err := m.beginDivided(writing)
	if err != nil {
		return Outcome{}, err
	}
	p.Next, p.Lease = After(m.head.Revision), id
	if err := m.records.Delete(m.prefix.Timer(id)); err != nil {
		return Outcome{}, err
	}
	err = m.write(&p, nil)
	return Outcome{Deleted: []uint32{uint32(keys)}, Pending: m.head.Divided}, err
}

func (m *machine) resumeWrites(p *progress) error {
	if p.Lease != 0 {
		return m.write(p, nil)
	}
	r, _, err := m.records.Get(m.prefix.Operations())
	if err != nil {
		return err
	}
	d := commandDecoder{decoder: newDecoder(r.Value), opsLeft: MaxOps}
	ops := d.ops(MaxDepth)
	if d.finish("the operations") != nil || (&Command{Kind: Transact, Txn: Txn{Then: ops}}).check() != 0 {
		return m.endDamaged(p)
	}
	return m.write(p, ops)
}

// write takes one step. The survey has ruled out every refusal but damage. That ends the work with the changes so far,
// because readers may have cached them, and the etcd could otherwise never write again.
func (m *machine) write(p *progress, ops []Op) (err error) {
	m.work = 0
	m.beginStep()
	var done bool
	if p.Lease != 0 {
		done, err = m.writeRevocation(p)
	} else {
		done, err = m.writeOps(p, ops)
	}
	switch _, refused := refusalOf(err); {
	case refused:
		return m.endDamaged(p)
	case err != nil:
		return err
	case done:
		return m.endDivided(p)
	}
	return m.suspend(p)
}

// writeOps stores each operation before it runs the next, which therefore finds all earlier changes in the records.
func (m *machine) writeOps(p *progress, ops []Op) (done bool, err error) {
	for room := stepChanges.Get(); p.Op < len(ops) && room > 0 && !m.stepIsOver(); {
		x, op := transaction{revision: revision{m: m, first: p.Next}}, &ops[p.Op]
		if op.Kind == Delete && !op.IsPoint() {
			p.From, err = x.deleteSome(op.Span, p.From, room)
		} else {
			err = x.execute(op)
		}
		if err == nil {
			err = x.store()
		}
		if err != nil {
			return false, err
		}
		room -= max(1, len(x.changes))
		p.Next = x.position()
		if p.From == nil {
			p.Op++
		}
	}
	return p.Op >= len(ops), nil
}

// deleteSome deletes a number of keys of a range, and returns the key at which the next step goes on.
func (r *revision) deleteSome(s Span, from []byte, most int) (next []byte, err error) {
	if from != nil {
		s.Key = from
	}
	var found []foundKey
	next, err = r.m.visitKeys(s, func(key []byte, e *Entry) (bool, error) {
		found = append(found, foundKey{bytes.Clone(key), *e})
		return len(found) <= most, nil
	})
	if len(found) > most {
		found, next = found[:most], found[most].key
	}
	for i := 0; i < len(found) && err == nil; i++ {
		err = r.delete(found[i].key, &found[i].Entry)
	}
	return next, err
}

func (m *machine) writeRevocation(p *progress) (done bool, err error) {
	most := stepChanges.Get()
	keys, err := m.attached(p.Lease, p.From, most)
	if err != nil {
		return false, err
	}
	if done = len(keys) <= most; !done {
		keys, p.From = slices.Clip(keys[:most]), keys[most]
	}
	r := revision{m: m, first: p.Next}
	if err := r.deleteAttached(p.Lease, keys); err != nil {
		return false, err
	}
	if err := r.store(); err != nil {
		return false, err
	}
	if p.Next = r.position(); !done {
		return false, nil
	}
	return true, m.records.Delete(m.prefix.Lease(p.Lease))
}
