package commands

import (
	"bytes"
	"regexp"
	"strconv"
)

// RoundCursor rounds a cursor of 52 bits down to 14 significant digits. Lua 5.1 and LuaJIT print only 14 digits of a
// number, so a Lua client that converts an unrounded cursor to a number and back would change it.
//
// A cursor with fewer bits would also survive that conversion. But routers of different releases would then read the
// same cursor as different positions in a collection, and skip elements.
func RoundCursor(cursor uint64) uint64 { return cursor - cursor%100 }

// luaCursor matches the exponent notation in which Lua prints a number of 15 or 16 digits.
var luaCursor = regexp.MustCompile(`^\d(\.\d{1,13})?e\+1[45]$`)

// parseCursor reads a cursor as C's strtoul does, except that it allows no blanks. It also accepts Lua's
// exponent notation.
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
