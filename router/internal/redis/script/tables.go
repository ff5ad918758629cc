package script

import (
	"iter"
	"math"

	lua "github.com/yuin/gopher-lua"
)

// readOnly is stored in a table's Metatable field to mark a table that scripts cannot change. All scripts share such
// tables, for example the libraries.
var readOnly lua.LValue = lua.LFalse

// sparseKey wraps a positive integer key that lies beyond the end of a Lua table's array part, so that gopher-lua
// stores it in the table's map. Otherwise gopher-lua would extend the array up to the key, and t[50000000] = 1 would
// take 800 MB.
type sparseKey int

func (k sparseKey) String() string     { return lua.LNumber(k).String() }
func (sparseKey) Type() lua.LValueType { return lua.LTNumber }

func arrayIndex(key lua.LValue) (int, bool) {
	n, ok := key.(lua.LNumber)
	return int(n), ok && n >= 1 && n < lua.LNumber(lua.MaxArrayIndex) && n == lua.LNumber(int(n))
}

func (c call) newTable(length int) *lua.LTable {
	c.charge(tableBytes + length*(slotBytes+boxBytes))
	return c.CreateTable(max(length, 1), 1) // with a capacity of 0, the first write would allocate 32 slots
}

// tableOf returns {[field] = v}.
func (c call) tableOf(field string, v lua.LValue) *lua.LTable {
	t := c.newTable(0)
	c.rawSet(t, lua.LString(field), v)
	return t
}

func rawGet(t *lua.LTable, key lua.LValue) lua.LValue {
	if i, ok := arrayIndex(key); ok && i > len(arrayOf(t)) {
		return t.RawGetH(sparseKey(i))
	}
	return t.RawGet(key)
}

func element(t *lua.LTable, i int) lua.LValue {
	if v := t.RawGetInt(i); v != lua.LNil {
		return v
	}
	return rawGet(t, lua.LNumber(i))
}

func (c call) writable(t *lua.LTable) bool {
	return t.Metatable != readOnly && t != c.globals && t != c.engine.loadAPI
}

const readOnlyMessage = "Attempt to modify a readonly table"

func (c call) requireWritable(t *lua.LTable) {
	if !c.writable(t) {
		c.throw(lua.LString(readOnlyMessage))
	}
}

func (c call) rawSet(t *lua.LTable, key, v lua.LValue) {
	c.requireWritable(t)
	v = detach(v)
	if i, ok := arrayIndex(key); ok {
		if i <= len(arrayOf(t))+1 {
			c.setInArray(t, i, v)
			return
		}
		key = sparseKey(i)
	} else if n, ok := key.(lua.LNumber); ok && math.IsNaN(float64(n)) {
		c.fail("table index is NaN")
	} else if key == lua.LNil {
		c.fail("table index is nil")
	}
	if t.RawGetH(key) == lua.LNil {
		if v == lua.LNil {
			return
		}
		if len(keysOf(t)) == 0 {
			c.charge(hashBytes)
		}
		c.charge(hashKeyBytes + 2*boxBytes)
	}
	t.RawSetH(detach(key), v)
}

// setInArray sets element i of a table's array part. The index may be one past the end, which extends the array.
func (c call) setInArray(t *lua.LTable, i int, v lua.LValue) {
	if i > len(arrayOf(t)) {
		for ; v != lua.LNil; i++ {
			c.charge(slotBytes + boxBytes)
			t.RawSetInt(i, v)
			v = t.RawGetH(sparseKey(i + 1))
			if v != lua.LNil {
				t.RawSetH(sparseKey(i+1), lua.LNil)
			}
		}
		return
	}
	t.RawSetInt(i, v)
}

// lengthOf returns the length of a table, as Lua's "#" does.
//
// A table's array part may end in nils. It is never shortened, because a script may clear elements while it iterates
// over them. If the last element is nil, lengthOf uses Lua's binary search. It avoids gopher-lua's LTable.Len, whose
// result could differ from Lua's.
func lengthOf(t *lua.LTable) int {
	array := arrayOf(t)
	if len(array) == 0 || array[len(array)-1] != lua.LNil {
		return len(array)
	}
	present, absent := 0, len(array)
	for absent-present > 1 {
		if middle := (present + absent) / 2; array[middle-1] == lua.LNil {
			absent = middle
		} else {
			present = middle
		}
	}
	return present
}

// detach returns a copy of v if v is a number. The virtual machine allocates numbers in blocks of 32, and a reference
// to the original would keep its whole block alive.
func detach(v lua.LValue) lua.LValue {
	if n, ok := v.(lua.LNumber); ok {
		return n
	}
	return v
}

// hadKey reports whether the table has a slot for the key, even if the value is now nil. Lua's next can continue only
// from such a key.
func hadKey(t *lua.LTable, key lua.LValue) bool {
	if i, ok := arrayIndex(key); ok {
		if i <= len(arrayOf(t)) {
			return true
		}
		key = sparseKey(i)
	}
	_, had := positionsOf(t)[key]
	return had
}

// nextEntry implements Lua's function next. It visits the array part first, and then the other keys in order of
// insertion.
func nextEntry(t *lua.LTable, key lua.LValue) (k, v lua.LValue) {
	if i, ok := arrayIndex(key); ok && i > len(arrayOf(t)) {
		key = sparseKey(i)
	}
	k, v = t.Next(key)
	if i, ok := k.(sparseKey); ok {
		k = lua.LNumber(i)
	}
	return k, v
}

func entries(t *lua.LTable) iter.Seq2[lua.LValue, lua.LValue] {
	return func(yield func(k, v lua.LValue) bool) {
		k, v := nextEntry(t, lua.LNil)
		for k != lua.LNil && yield(k, v) {
			k, v = nextEntry(t, k)
		}
	}
}

// shape counts the entries of a table. The second result is the largest key if all keys are positive integers, and -1
// otherwise.
func shape(t *lua.LTable) (count, highest int) {
	for k := range entries(t) {
		count++
		if n, ok := k.(lua.LNumber); ok && highest >= 0 && n >= 1 && n <= math.MaxInt32 && n == lua.LNumber(int(n)) {
			highest = max(highest, int(n))
		} else {
			highest = -1
		}
	}
	return count, highest
}
