package script

import (
	"errors"
	"math"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

const (
	luaDigits   = 14 // significant digits in the results of tostring and concatenation
	exactDigits = 17 // significant digits in command arguments and double replies
	spaces      = " \t\n\v\f\r"
	// Integers below maxPlainInteger have at most luaDigits digits, so they are written without an exponent.
	maxPlainInteger = 1e14
)

// formatNumber is C's %.*g.
func formatNumber(n float64, digits int) string {
	switch {
	case digits >= luaDigits && n != 0 && n == math.Trunc(n) && math.Abs(n) < maxPlainInteger:
		return strconv.FormatInt(int64(n), 10)
	case finite(n):
		return strconv.FormatFloat(n, 'g', digits, 64)
	case math.IsNaN(n) && math.Signbit(n):
		return "-nan"
	case math.IsNaN(n):
		return "nan"
	case n < 0:
		return "-inf"
	}
	return "inf"
}

func finite(n float64) bool { return !math.IsNaN(n) && !math.IsInf(n, 0) }

// parseNumber is C's strtod on a whole string.
func parseNumber(s string) (float64, bool) {
	if n, ok := parseDigits(s); ok {
		return n, true
	}
	s = strings.Trim(cString(s), spaces)
	switch { // strconv.ParseFloat accepts no sign before "nan"
	case strings.EqualFold(s, "-nan"):
		return math.Copysign(math.NaN(), -1), true
	case strings.EqualFold(s, "+nan"):
		return math.NaN(), true
	}
	if strings.ContainsAny(s, "xX") && !strings.ContainsAny(s, "pP") {
		s += "p0"
	}
	n, err := strconv.ParseFloat(s, 64)
	return n, (err == nil || errors.Is(err, strconv.ErrRange)) && !strings.Contains(s, "_")
}

// parseDigits parses a short string of decimal digits. That covers the most common numbers: counts, lengths and
// times.
func parseDigits[T string | []byte](s T) (n float64, ok bool) {
	if len(s) == 0 || len(s) > luaDigits {
		return 0, false
	}
	for i := range len(s) {
		if s[i] < '0' || s[i] > '9' {
			return 0, false
		}
		n = n*10 + float64(s[i]-'0')
	}
	return n, true
}

// truncate converts a float to an integer as C does on x86, whatever the platform.
func truncate(n float64) int64 {
	if n >= -1<<63 && n < 1<<63 {
		return int64(n)
	}
	return math.MinInt64
}

func truncateUnsigned(n float64) uint64 {
	if n >= 1<<63 {
		return uint64(truncate(n-1<<63)) ^ 1<<63
	}
	return uint64(truncate(n))
}

func toNumber(v lua.LValue) (float64, bool) {
	switch v := v.(type) {
	case lua.LNumber:
		return float64(v), true
	case lua.LString:
		return parseNumber(string(v))
	}
	return 0, false
}

func toString(v lua.LValue) (string, bool) {
	switch v := v.(type) {
	case lua.LString:
		return string(v), true
	case lua.LNumber:
		return formatNumber(float64(v), luaDigits), true
	}
	return "", false
}

// display formats a value as Lua's tostring does, but ignores metamethods.
func display(v lua.LValue) string {
	if s, ok := toString(v); ok {
		return s
	}
	if v == jsonNull {
		return "userdata: (nil)"
	}
	return v.String()
}

// cString cuts s at its first zero byte.
func cString(s string) string {
	s, _, _ = strings.Cut(s, "\x00")
	return s
}
