package etcd

// Reach says what a command can touch beyond the keys that it names. Commands with the same reach tend to cost the same.
type Reach uint8

const (
	// NamedKeys means that the command's size shows its cost.
	NamedKeys Reach = iota
	// DeletedRange is the reach of a Txn that deletes a range, and of the empty command, which may take a step of one.
	DeletedRange
	// StoredValues is the reach of a Txn that compares a range, or that compares or copies many values.
	StoredValues
	// LeasedKeys is the reach of a revocation.
	LeasedKeys
)

// manyValues is the number of stored values from which a Txn that reads them may be expensive.
const manyValues = 8

// ReachOf skims an encoded command without allocating, because a leader calls it for every put. It also counts the operations
// of a Txn, in all its branches. The result for a malformed command means nothing.
func ReachOf(encoded []byte) (_ Reach, ops int) {
	s := skimmer{decoder: newDecoder(encoded)}
	switch kind := s.uint(); kind {
	case uint64(Nothing):
		return DeletedRange, 0
	case uint64(Revoke):
		return LeasedKeys, 0
	case uint64(Transact):
		s.txn(1)
	}
	if s.values >= manyValues {
		return StoredValues, s.operations
	}
	return s.reach, s.operations
}

// skimmer reads the same encoding as [commandDecoder].
type skimmer struct {
	decoder
	reach      Reach
	operations int
	values     int // that the Txn compares or copies
}

func (s *skimmer) txn(depth int) {
	s.require(depth <= MaxDepth)
	for range s.count(MaxOps) {
		s.span(StoredValues)
		target, _ := Target(s.int32()), s.int32()
		if target == TargetValue {
			s.bytes()
			s.values++
		} else {
			s.int()
		}
	}
	s.ops(depth)
	s.ops(depth)
}

func (s *skimmer) span(ofRange Reach) {
	if span := (Span{s.bytes(), s.bytes()}); !span.IsPoint() {
		s.reach = max(s.reach, ofRange)
	}
}

func (s *skimmer) ops(depth int) {
	for range s.count(MaxOps) {
		s.operations++
		switch OpKind(s.upTo(uint64(opKinds - 1))) {
		case Put:
			var ignoreValue, other bool
			s.flags(&ignoreValue, &other, &other)
			if ignoreValue {
				s.values++
			}
			_, _, _ = s.int(), s.bytes(), s.bytes()
		case Delete:
			s.span(DeletedRange)
		case Nested:
			s.txn(depth + 1)
		default:
			s.int()
		}
	}
}
