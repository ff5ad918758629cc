package input

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var spanTerm = regexp.MustCompile(`^(\d+(?:\.\d+)?) *([a-z]+) *`)

// MaxSpan is the longest duration that Span accepts. The limit keeps sums of durations from overflowing.
const MaxSpan = 100 * 365 * 24 * time.Hour

// Span reads a duration such as 90s, 1h30m, 7d or "2 hours".
func Span(text string) (sum time.Duration, err error) {
	for rest := strings.TrimSpace(text); ; {
		term := spanTerm.FindStringSubmatch(rest)
		if term == nil || unitOf(term[2]) == 0 {
			return 0, errors.New("write a duration with a unit, such as 90s, 1h30m or 7d")
		}
		n, _ := strconv.ParseFloat(term[1], 64)
		d := n * float64(unitOf(term[2]))
		if d > float64(MaxSpan-sum) {
			return 0, errors.New("the duration is too long")
		}
		sum += time.Duration(d)
		if rest = rest[len(term[0]):]; rest == "" {
			return sum, nil
		}
	}
}

func unitOf(name string) time.Duration {
	if len(name) > len("ms") {
		name = strings.TrimSuffix(name, "s")
	}
	switch name {
	case "ms":
		return time.Millisecond
	case "s", "sec", "second":
		return time.Second
	case "m", "min", "minute":
		return time.Minute
	case "h", "hr", "hour":
		return time.Hour
	case "d", "day":
		return 24 * time.Hour
	case "w", "week":
		return 7 * 24 * time.Hour
	}
	return 0
}
