// Package number increments numbers that are stored as text, for INCRBY, HINCRBY and their float forms. It uses only
// 64-bit integers and software floats, so the results are identical on every platform and build.
//
// The package has no state, and imports nothing from this module.
package number

import (
	"errors"
	"math"
	"math/big"
	"strconv"
	"strings"
)

var (
	// ErrNotInteger is returned by AddInteger for a value that is not an integer.
	ErrNotInteger = errors.New("not an integer")
	// ErrNotFloat is returned by AddFloat for a value or an increment that is not a finite number.
	ErrNotFloat = errors.New("not a number")
	// ErrOverflow is returned for a sum that is out of range.
	ErrOverflow = errors.New("the sum is out of range")
)

// ParseInteger accepts only the canonical form, like Redis: not "+5", "007" or "-0".
func ParseInteger(text []byte) (n int64, ok bool) {
	var canonical [len("-9223372036854775808")]byte
	if len(text) > len(canonical) {
		return 0, false
	}
	n, err := strconv.ParseInt(string(text), 10, 64)
	return n, err == nil && string(strconv.AppendInt(canonical[:0], n, 10)) == string(text)
}

// AddInteger adds delta to a value that holds a decimal integer, and returns the sum as text and as a number. A
// missing value counts as zero.
func AddInteger(value []byte, exists bool, delta int64) ([]byte, int64, error) {
	sum := int64(0)
	if exists {
		was, ok := ParseInteger(value)
		if !ok {
			return nil, 0, ErrNotInteger
		}
		sum = was
	}
	if (delta > 0 && sum > math.MaxInt64-delta) || (delta < 0 && sum < math.MinInt64-delta) {
		return nil, 0, ErrOverflow
	}
	sum += delta
	return strconv.AppendInt(nil, sum, 10), sum, nil
}

// Floats have the precision and the range of an x87 long double. Redis computes with that type on most machines, so
// the results match those of Redis.
const (
	floatBits        = 64
	floatDigits      = 17    // the most digits that a result has after the decimal point
	maxFloatExponent = 16384 // a finite float is below 2 to this power
	maxFloatPower    = 5000  // the largest N that is accepted in an input such as "1eN"
	// maxFloatText is the longest text, in bytes, that is parsed as a float. Every result of formatFloat is shorter,
	// so the result of one increment is always valid input for the next.
	maxFloatText = 5 << 10
)

// AddFloat adds delta to a value. Both are decimal numbers in text form, as is the result. A missing value counts as
// zero.
func AddFloat(value []byte, exists bool, delta []byte) ([]byte, error) {
	sum := new(big.Float).SetPrec(floatBits)
	if exists {
		was, ok := parseFloat(string(value))
		if !ok {
			return nil, ErrNotFloat
		}
		sum = was
	}
	by, ok := parseFloat(string(delta))
	if !ok {
		return nil, ErrNotFloat
	}
	sum.Add(sum, by)
	if sum.MantExp(nil) > maxFloatExponent {
		return nil, ErrOverflow
	}
	return []byte(formatFloat(sum)), nil
}

// IsFloat reports whether AddFloat accepts the text.
func IsFloat(text []byte) bool {
	_, ok := parseFloat(string(text))
	return ok
}

// IsInfinity reports whether the text is a word that Redis reads as an infinity.
func IsInfinity(text []byte) bool {
	if len(text) > len("+infinity") {
		return false
	}
	word := unsigned(string(text))
	return strings.EqualFold(word, "inf") || strings.EqualFold(word, "infinity")
}

// parseFloat parses like strtold, but rejects hexadecimal, infinite and out-of-range numbers. It first parses the
// text as an exact fraction, so that the value is rounded only once.
func parseFloat(text string) (*big.Float, bool) {
	if len(text) > maxFloatText || !isDecimal(text) {
		return nil, false
	}
	if at := strings.IndexAny(text, "eE"); at >= 0 {
		power, err := strconv.Atoi(text[at+1:])
		if err != nil || power > maxFloatPower || power < -maxFloatPower {
			return nil, false
		}
	}
	exact, ok := new(big.Rat).SetString(text)
	if !ok {
		return nil, false
	}
	f := new(big.Float).SetPrec(floatBits).SetRat(exact)
	return f, f.MantExp(nil) <= maxFloatExponent
}

// isDecimal reports whether text is digits with an optional sign, point and exponent.
func isDecimal(text string) bool {
	mantissa, exponent, scientific := strings.Cut(strings.ToLower(text), "e")
	whole, part, _ := strings.Cut(unsigned(mantissa), ".")
	digits := func(s string) bool { return strings.Trim(s, "0123456789") == "" }
	if !digits(whole) || !digits(part) || len(whole)+len(part) == 0 {
		return false
	}
	exponent = unsigned(exponent)
	return !scientific || (len(exponent) > 0 && digits(exponent))
}

func unsigned(s string) string {
	if len(s) > 0 && (s[0] == '+' || s[0] == '-') {
		return s[1:]
	}
	return s
}

// formatFloat writes at most 17 decimal places, without trailing zeros.
func formatFloat(f *big.Float) string {
	text := f.Text('f', floatDigits)
	text = strings.TrimRight(text, "0")
	text = strings.TrimSuffix(text, ".")
	if text == "-0" {
		return "0"
	}
	return text
}
