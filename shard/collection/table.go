package collection

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/shard/collection/tree"
)

// Type is the type of value that a key holds. Its numeric values are stored on disk, and must not change.
type Type uint8

// These are the types of values. All but String are collections.
const (
	String Type = iota
	Hash
	Set
	SortedSet
	List
	Stream
	Bitmap
)

var typeNames = [...]string{String: "string", Hash: "hash", Set: "set", SortedSet: "zset", List: "list", Stream: "stream", Bitmap: "bitmap"}

// String returns the type's name.
func (t Type) String() string {
	if int(t) >= len(typeNames) {
		return fmt.Sprintf("type %d", t)
	}
	return typeNames[t]
}

// InRedis returns the type that the Redis command TYPE reports.
func (t Type) InRedis() Type {
	if t == Bitmap {
		return String
	}
	return t
}

// TypeNamed is the inverse of Type.String.
func TypeNamed(name string) (Type, bool) {
	i := slices.Index(typeNames[:], name)
	return Type(max(i, 0)), i >= 0
}

// IsCollection reports whether the type is a known one other than String.
func (t Type) IsCollection() bool { return t != String && int(t) < len(typeNames) }

// layout implements one type of collection, such as a hash or a list, on top of the B+tree that stores the elements
// (C3).
type layout struct {
	ops []spec
	// size returns the number of elements, without reading a node. If this function is nil, the number of elements is
	// the tree's length.
	size func(c *call) uint64
	// keepsEmpty is set if the key continues to exist after its last element is removed.
	keepsEmpty bool
	// dump calls the callback for each element, starting at the given position, until the callback returns false.
	dump func(c *call, from uint64, add func(Element) bool)
	// load imports one element, given in the form that layout.dump exports. It must validate the element, because any
	// client may have sent it.
	load func(c *call, e Element) error
	// The optional function "splices" translates the positions of inserted and removed elements. Its input has
	// positions in the B+tree, and its result has positions in the list that layout.dump exports. For example, a
	// sorted set has each member twice in its tree, but only once in the exported list.
	splices func(ofTree []tree.Splice, before header, entriesBefore uint64) []tree.Splice
	// check, if set, tests the invariants of the type.
	check func(c *call) error
}

var layouts = [...]*layout{
	Hash: &hashLayout, Set: &setLayout, SortedSet: &sortedSetLayout, List: &listLayout, Stream: &streamLayout, Bitmap: &bitmapLayout,
}

// Code says what an op does. Its numeric values are stored on disk. Codes below 16 work on any type. Hashes have 16
// to 47, sets 48 to 79, lists 80 to 111, sorted sets 112 to 159, streams 160 to 207, and strings 208 to 231.
type Code uint8

// spec is one row of the table of ops.
type spec struct {
	code  Code
	name  string
	event string // the name of the Redis keyspace event, if the op writes
	does  actions
	// An op normally accepts only one type of collection. The field "also" lists extra types that it accepts. For
	// example, the ops behind ZUNION accept sets as well as sorted sets. Only read-only ops may set this field.
	also []Type
	// ints and args are the minimum lengths of Op.Ints and Op.Args. If spec.valid is set, it checks the arguments
	// further.
	ints, args int
	valid      func(op *Op) error
	// run executes the op. It must either write exactly one value to the reply, or return a *Refusal.
	run func(c *call, op *Op) error
	// remedy is the advice in the error message that a client gets if the op takes too much work (C11). If it is
	// empty, the message uses smallerReply.
	remedy string

	// typ is the type of collection that the op works on. newTable sets it. For an op that works on every type of
	// collection, typ holds String as a placeholder.
	typ Type
}

// actions is a set of flags that say what an op may do. They decide which permissions the op needs, and whether it is
// refused when a disk or quota is full (C24).
type actions uint8

const (
	reads    actions = 1 << iota // the reply holds stored data
	writes                       // the op may change the key
	grows                        // the op may add data
	delivers                     // the op may add a consumer and pending entries to a stream's consumer group
	// replaces marks an op that overwrites the key with a new collection, as SUNIONSTORE does. Such an op must add at
	// least one element.
	replaces
	// outsideLog marks an op that only a store's readers run, because replicas might not agree on its reply.
	outsideLog
)

var table = newTable()

func newTable() (t [256]spec) {
	add := func(typ Type, specs []spec) {
		for _, s := range specs {
			if t[s.code].run != nil {
				panic("two ops have the code of " + s.name)
			}
			s.typ = typ
			t[s.code] = s
		}
	}
	add(String, dumpOps)
	add(String, longReadOps)
	add(String, usageOps)
	add(String, sizeOps)
	add(String, renameOps)
	add(Chunked, stringOps)
	for typ := Hash; typ.IsCollection(); typ++ {
		add(typ, layouts[typ].ops)
	}
	return t
}

func (s *spec) accepts(t Type) bool {
	if s.typ == Chunked {
		return t == Bitmap
	}
	return t.IsCollection() && (s.typ == String || s.typ == t || slices.Contains(s.also, t))
}

// Known reports whether this build has the op.
func (c Code) Known() bool { return table[c].run != nil }

// Reads reports whether the op returns stored data, and so needs the right to read.
func (c Code) Reads() bool { return table[c].does&reads != 0 }

// Writes reports whether the op may change its key.
func (c Code) Writes() bool { return table[c].does&writes != 0 }

// OutsideLog reports whether the op must be a get of its own.
func (c Code) OutsideLog() bool { return table[c].does&outsideLog != 0 }

// Grows reports whether the op may add data.
func (c Code) Grows() bool { return table[c].does&grows != 0 }

// Delivers reports whether the op delivers stream entries to a consumer. Such an op may also create the consumer.
func (c Code) Delivers() bool { return table[c].does&delivers != 0 }

// Type returns the type of collection on which the op works. For an op that works on all types of collection, it
// returns the constant String as a placeholder, and for an op on strings Chunked.
func (c Code) Type() Type { return table[c].typ }

// Event returns the name of the op's keyspace event.
func (c Code) Event() string { return table[c].event }

func (c Code) String() string {
	if !c.Known() {
		return fmt.Sprintf("op %d", uint8(c))
	}
	return table[c].name
}
