package report

import (
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/tools/miruload/result"
)

// unmeasured is printed in place of a figure that was not measured.
const unmeasured = "-"

// Micros formats a latency, given in microseconds, as us, ms or s, depending on its size.
func Micros(us int64) string {
	switch d := time.Duration(us) * time.Microsecond; {
	case d == 0:
		return unmeasured
	case d < time.Millisecond:
		return fmt.Sprintf("%d us", us)
	case d < time.Second:
		return fmt.Sprintf("%s ms", figure(float64(us)/1e3))
	default:
		return fmt.Sprintf("%s s", figure(float64(us)/1e6))
	}
}

// Figure formats a measurement with three significant digits.
func Figure(x float64) string { return figure(x) }

// Count formats a whole number with thousands separators.
func Count(x float64) string { return count(x) }

// Ratio formats a ratio that was measured several times, as in "1.20 (1.10 to 1.35)". The first number is the median.
// The range is left out if all measurements agree.
func Ratio(s result.Spread) string {
	if s.Min == s.Max {
		return figure(s.Median)
	}
	return fmt.Sprintf("%s (%s to %s)", figure(s.Median), figure(s.Min), figure(s.Max))
}

// The function "figure" formats a measured number with three significant digits, because further digits would be
// noise. Zero is shown as a dash. It stands for "not measured", since no real cost, time or ratio is exactly zero.
func figure(x float64) string {
	if x == 0 || math.IsNaN(x) || math.IsInf(x, 0) {
		return unmeasured
	}
	decimals := 2 - int(math.Floor(math.Log10(math.Abs(x))))
	return strconv.FormatFloat(x, 'f', min(max(decimals, 0), 6), 64)
}

// count formats a whole number with thousands separators.
func count(x float64) string {
	digits := strconv.FormatFloat(math.Round(x), 'f', 0, 64)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

// Bytes formats a number of bytes, which may be negative.
func Bytes(n int64) string {
	if n < 0 {
		return "-" + humanize.IBytes(uint64(-n))
	}
	return humanize.IBytes(uint64(n))
}

// The function "memory" formats an amount of resident memory, given in bytes. Zero means "not measured", and is shown
// as a dash.
func memory(n int64) string {
	if n == 0 {
		return unmeasured
	}
	return Bytes(n)
}

// The function "keys" returns a text such as "1 key" or "100,000 keys".
func keys(n uint64) string {
	if n == 1 {
		return "1 key"
	}
	return count(float64(n)) + " keys"
}
