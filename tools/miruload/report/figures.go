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

// Micros writes a latency with the unit that fits it.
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

// Ratio formats the median of repeated measurements, followed by their range if they differ.
func Ratio(s result.Spread) string {
	if s.Min == s.Max {
		return figure(s.Median)
	}
	return fmt.Sprintf("%s (%s to %s)", figure(s.Median), figure(s.Min), figure(s.Max))
}

// figure formats a measurement with three significant digits, because more would be noise. The value 0 is shown as a
// dash for "not measured", because no measured cost, time or ratio is exactly 0.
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

// memory formats the resident size of processes. The size 0 means that no process was sampled, and is shown as a
// dash.
func memory(n int64) string {
	if n == 0 {
		return unmeasured
	}
	return Bytes(n)
}

// keys formats a number of keys with thousands separators.
func keys(n uint64) string {
	if n == 1 {
		return "1 key"
	}
	return count(float64(n)) + " keys"
}
