package etcd

import "fmt"

// Encode returns the bytes that the log carries. The command must have passed [Command.Validate].
func (c *Command) Encode() []byte {
	e := newEncoder(c.sizeBound())
	e.uint(uint64(c.Kind))
	switch c.Kind {
	case Transact:
		e.txn(&c.Txn)
	case Grant:
		e.int(c.Lease)
		e.int(c.TTL)
	case Renew, Revoke:
		e.int(c.Lease)
	case Compact:
		e.int(c.Revision)
	case Create, SetHistory:
		e.uint(c.HistoryMs)
	default: // Nothing and Jump have no fields
	}
	if c.Seen != (Seen{}) {
		e.uint(uint64(c.Seen.Revision))
		e.uint(c.Seen.Version)
	}
	return e
}

// maxFieldBytes bounds the encoding of an operation or comparison without its strings, and of a command without its Txn.
const maxFieldBytes = 32

func (c *Command) sizeBound() int { return maxFieldBytes + c.Txn.sizeBound() }

func (t *Txn) sizeBound() int {
	size := 0
	for i := range t.If {
		c := &t.If[i]
		size += maxFieldBytes + len(c.Key) + len(c.End) + len(c.Value)
	}
	for _, ops := range [...][]Op{t.Then, t.Else} {
		for i := range ops {
			op := &ops[i]
			size += maxFieldBytes + len(op.Key) + len(op.End) + len(op.Value)
			if op.Kind == Nested {
				size += op.Txn.sizeBound()
			}
		}
	}
	return size
}

func (e *encoder) txn(t *Txn) {
	e.count(len(t.If))
	for i := range t.If {
		c := &t.If[i]
		e.span(c.Span)
		e.int(int64(c.Target))
		e.int(int64(c.Relation))
		if c.Target == TargetValue {
			e.bytes(c.Value)
		} else {
			e.int(c.Number)
		}
	}
	e.ops(t.Then)
	e.ops(t.Else)
}

func (e *encoder) span(s Span) {
	e.bytes(s.Key)
	e.bytes(s.End)
}

func (e *encoder) ops(ops []Op) {
	e.count(len(ops))
	for i := range ops {
		op := &ops[i]
		e.uint(uint64(op.Kind))
		switch op.Kind {
		case Put:
			e.flags(op.IgnoreValue, op.IgnoreLease, op.LeaseFirst)
			e.int(op.Lease)
			e.bytes(op.Key)
			e.bytes(op.Value)
		case Delete:
			e.span(op.Span)
		case Nested:
			e.txn(op.Txn)
		default:
			e.int(op.Revision)
		}
	}
}

// DecodeCommand is the inverse of [Command.Encode]. Keys and values point into b. It checks all that [Apply] relies on,
// which is what [Command.Validate] checks, without the search for duplicate keys.
func DecodeCommand(b []byte) (Command, error) {
	d := commandDecoder{decoder: newDecoder(b), opsLeft: MaxOps}
	c := Command{Kind: Kind(d.upTo(uint64(kinds - 1)))}
	switch c.Kind {
	case Transact:
		c.Txn = d.txn(1)
	case Grant:
		c.Lease, c.TTL = d.int(), d.int()
	case Renew, Revoke:
		c.Lease = d.int()
	case Compact:
		c.Revision = d.int()
	case Create, SetHistory:
		c.HistoryMs = d.uint()
	default: // Nothing and Jump have no fields
	}
	if len(d.rest) > 0 {
		c.Seen = Seen{Revision: d.revision(), Version: d.uint()}
		d.require(c.Seen.Revision > 0)
	}
	if err := d.finish("a command"); err != nil {
		return Command{}, err
	}
	if why := c.check(); why != 0 {
		return Command{}, fmt.Errorf("%w: %w", ErrDamaged, why)
	}
	return c, nil
}

type commandDecoder struct {
	decoder
	opsLeft int
}

// reserve reads the length of a list, and counts it before any memory is allocated.
func (d *commandDecoder) reserve() int {
	n := d.count(d.opsLeft)
	d.opsLeft -= n
	return n
}

func (d *commandDecoder) txn(depth int) (t Txn) {
	d.require(depth <= MaxDepth)
	if n := d.reserve(); n > 0 {
		t.If = make([]Compare, n)
	}
	for i := range t.If {
		c := &t.If[i]
		c.Span, c.Target, c.Relation = d.span(), Target(d.int32()), Relation(d.int32())
		if c.Target == TargetValue {
			c.Value = d.bytes()
		} else {
			c.Number = d.int()
		}
	}
	t.Then = d.ops(depth)
	t.Else = d.ops(depth)
	return t
}

func (d *commandDecoder) span() Span { return Span{d.bytes(), d.bytes()} }

func (d *commandDecoder) ops(depth int) []Op {
	n := d.reserve()
	if n == 0 {
		return nil
	}
	ops := make([]Op, n)
	for i := range ops {
		op := &ops[i]
		op.Kind = OpKind(d.upTo(uint64(opKinds - 1)))
		switch op.Kind {
		case Put:
			d.flags(&op.IgnoreValue, &op.IgnoreLease, &op.LeaseFirst)
			op.Lease, op.Key, op.Value = d.int(), d.bytes(), d.bytes()
		case Delete:
			op.Span = d.span()
		case Nested:
			op.Txn = new(d.txn(depth + 1))
		default:
			op.Revision = d.int()
		}
	}
	return ops
}
