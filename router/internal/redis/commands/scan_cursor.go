package commands

import (
	"bytes"
	"regexp"
	"strconv"
)

// RoundCursor rounds a 52-bit scan cursor down to at most 14 significant digits. Lua 5.1 and LuaJIT print only 14
// digits of a number, so a Lua client could corrupt an unrounded cursor.
//
// The cursor cannot simply have fewer bits. Routers of different releases would then interpret it differently, and a
// scan could skip elements.
func RoundCursor(cursor uint64) uint64 { return cursor - cursor%100 }

// luaCursor matches the exponent notation in which Lua prints a number of 15 or 16 digits.
var luaCursor = regexp.MustCompile(`^\d(\.\d{1,13})?e\+1[45]$`)

// parseCursor parses the cursor of a command such as SCAN. The cursor is a decimal number, and a leading sign is
// ignored. A form such as "1.5e+15" is accepted too, because Lua clients print large numbers that way.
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
