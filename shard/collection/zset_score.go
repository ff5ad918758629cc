package collection

import (
	"bytes"
	"errors"
	"math"
	"strconv"
	"strings"
)

// maxScoreText bounds the text of a score. The exact decimal form of any double is shorter.
const maxScoreText = 5 << 10

// ParseScore reads a score or a weight. It refuses a number that a double cannot hold.
func ParseScore(arg []byte) (float64, bool) {
	score, inRange, ok := parseDouble(arg)
	return score, ok && inRange
}

// ParseScoreBound parses one end of a range of scores. As in Redis, it accepts more than ParseScore does: empty text,
// leading blanks, and a number that a double cannot hold.
func ParseScoreBound(arg []byte) (float64, bool) {
	if len(arg) == 0 {
		return 0, true
	}
	score, _, ok := parseDouble(bytes.TrimLeft(arg, " \t\n\v\f\r"))
	return score, ok
}

// parseDouble reads what C's strtod reads, except NaN. A number that is not in range becomes an
// infinity or zero.
func parseDouble(arg []byte) (f float64, inRange, ok bool) {
	if len(arg) > maxScoreText || bytes.IndexByte(arg, '_') >= 0 {
		return 0, false, false
	}
	text, exponentMark := string(arg), "eE"
	if bytes.ContainsAny(arg, "xX") {
		exponentMark = "pP"
		if !strings.ContainsAny(text, exponentMark) {
			text += "p0" // unlike C, Go requires an exponent in a hexadecimal number
		}
	}
	f, err := strconv.ParseFloat(text, 64)
	switch {
	case errors.Is(err, strconv.ErrRange):
		return f, false, true
	case err != nil, math.IsNaN(f):
		return 0, false, false
	case f != 0:
		return f, true, true
	}
	if i := strings.IndexAny(text, exponentMark); i >= 0 {
		text = text[:i]
	}
	return f, strings.Trim(text, "+-.0xX") == "", true
}

// AppendScore formats a score as Redis 7.2 does. It writes the fewest digits that parse back to the same float64. It
// uses an exponent only to avoid a long run of zeros.
func AppendScore(buf []byte, score float64) []byte {
	switch {
	case math.IsInf(score, 1):
		return append(buf, "inf"...)
	case math.IsInf(score, -1):
		return append(buf, "-inf"...)
	case score == 0 && math.Signbit(score):
		return append(buf, "-0"...)
	case math.Abs(score) <= 1<<62 && score == math.Trunc(score):
		return strconv.AppendInt(buf, int64(score), 10)
	}
	var space [32]byte
	mantissa, exponentText, _ := bytes.Cut(strconv.AppendFloat(space[:0], score, 'e', -1, 64), []byte("e"))
	exponent, _ := strconv.Atoi(string(exponentText))
	_, fraction, _ := bytes.Cut(mantissa, []byte("."))
	last := exponent - len(fraction) // the power of ten of the last digit
	if (-7 < last && last <= 7) || (last < 0 && -4 < exponent && exponent < 4) {
		return strconv.AppendFloat(buf, score, 'f', -1, 64)
	}
	buf = append(buf, mantissa...)
	buf = append(buf, 'e')
	if exponent >= 0 {
		buf = append(buf, '+')
	}
	return strconv.AppendInt(buf, int64(exponent), 10)
}
