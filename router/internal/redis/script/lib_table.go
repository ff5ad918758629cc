package script

import (
	"sort"

	lua "github.com/yuin/gopher-lua"
)

func tableLibrary() *lua.LTable {
	return library(functions{
		"concat":   tableConcat,
		"foreach":  tableForEach,
		"foreachi": tableForEachIndex,
		"getn":     func(c call) int { return c.results(lua.LNumber(lengthOf(c.table()))) },
		"insert":   tableInsert,
		"maxn":     tableMaxN,
		"remove":   tableRemove,
		"sort":     tableSort,
	})
}

func tableConcat(c call) int {
	separator, t := c.textOr(2, ""), c.table()
	var buf []byte
	for i, last := c.integerOr(3, 1), c.integerOr(4, lengthOf(t)); i <= last; i++ {
		text, ok := toString(element(t, i))
		if !ok {
			c.fail("invalid value (%s) at index %d in table for 'concat'", element(t, i).Type(), i)
		}
		buf = c.write(buf, text)
		if i < last {
			buf = c.write(buf, separator)
		}
	}
	return c.results(c.newString(buf))
}

func tableForEach(c call) int {
	t, f := c.table(), c.function(2)
	for k, v := range entries(t) {
		if result := c.invoke(f, k, v); result != lua.LNil {
			return c.results(result)
		}
	}
	return 0
}

func tableForEachIndex(c call) int {
	t, f := c.table(), c.function(2)
	for i := range lengthOf(t) {
		if result := c.invoke(f, lua.LNumber(i+1), element(t, i+1)); result != lua.LNil {
			return c.results(result)
		}
	}
	return 0
}

func tableInsert(c call) int {
	t := c.table()
	end := lengthOf(t) + 1
	place := end
	if c.GetTop() == 3 {
		place = c.integer(2)
	} else if c.GetTop() != 2 {
		c.fail("wrong number of arguments to 'insert'")
	}
	for i := end; i > place; i-- {
		c.move(t, i-1, i)
	}
	c.rawSet(t, lua.LNumber(place), c.Get(-1))
	return 0
}

func tableRemove(c call) int {
	t := c.table()
	last := lengthOf(t)
	place := c.integerOr(2, last)
	if place < 1 || place > last {
		return 0
	}
	c.Push(element(t, place))
	for i := place; i < last; i++ {
		c.move(t, i+1, i)
	}
	c.rawSet(t, lua.LNumber(last), lua.LNil)
	return 1
}

func (c call) move(t *lua.LTable, from, to int) {
	// If the target element exists, overwrite it directly. This skips the check for read-only tables, which is safe
	// because those have no array elements.
	if t.RawGetInt(to) != lua.LNil {
		t.RawSetInt(to, element(t, from))
		return
	}
	c.poll()
	c.rawSet(t, lua.LNumber(to), element(t, from))
}

func tableMaxN(c call) int {
	var highest lua.LNumber
	for k := range entries(c.table()) {
		if n, ok := k.(lua.LNumber); ok {
			highest = max(highest, n)
		}
	}
	return c.results(highest)
}

func tableSort(c call) int {
	s := sorter{call: c, list: c.table()}
	if c.Get(2) != lua.LNil {
		s.less = c.function(2)
	}
	sort.Sort(s)
	return 0
}

// sorter sorts a Lua list in place. The script's comparison function may change the list during the sort.
type sorter struct {
	call
	list *lua.LTable
	less *lua.LFunction
}

func (s sorter) Len() int { return lengthOf(s.list) }

func (s sorter) Less(i, j int) bool {
	a, b := element(s.list, i+1), element(s.list, j+1)
	if s.less != nil {
		return lua.LVAsBool(s.invoke(s.less, a, b))
	}
	s.poll()
	return s.LessThan(a, b)
}

func (s sorter) Swap(i, j int) {
	v := element(s.list, i+1)
	s.move(s.list, j+1, i+1)
	s.rawSet(s.list, lua.LNumber(j+1), v)
}
