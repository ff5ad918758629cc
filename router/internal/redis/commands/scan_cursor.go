package commands

import (
	"bytes"
	"regexp"
	"strconv"
)

// RoundCursor rounds a cursor of 52 bits down to 14 significant digits. Lua 5.1 and LuaJIT write no more of
// a number, so a client that converts any other cursor to a number and back would change it.
//
// Fewer bits would do too, but routers of different releases would then take one cursor of a collection
// for different positions, and skip elements.
func RoundCursor(cursor uint64) uint64 { return cursor - cursor%100 }

// luaCursor is how Lua writes a number of 15 or 16 digits.
var luaCursor = regexp.MustCompile(`^\d(\.\d{1,13})?e\+1[45]$`)

// parseCursor reads a number as strtoul does, but for blanks, or as Lua writes it.
func parseCursor(arg []byte) (uint64, bool) {
	digits := bytes.TrimLeft(arg, "+-")
	if len(arg)-len(digits) > 1 {
		return 0, false
	}
	n, err := strconv.ParseUint(string(digits), 10, 64)
	if err != nil && luaCursor.Match(arg) {
		f, ok := parseFloat(arg)
		return uint64(f), ok
	}
	return n, err == nil
}
