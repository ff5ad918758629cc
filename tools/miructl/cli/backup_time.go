package cli

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // for zones such as Europe/Berlin in a container without them

	"github.com/miruvor/miruvor/tools/miructl/backup"
)

const momentExamples = `such as "10m ago", "14:05", "2030-01-31 14:05:30", "2030-01-31 14:05 UTC", 2030-01-31T14:05:30+01:00 or latest`

var (
	// calendarTime has the day, the time of day, and the zone. Only the time of day is required.
	calendarTime = regexp.MustCompile(`^(?i)(?:(\d{4}-\d\d-\d\d|today|yesterday)[ t]+)?(\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?) *(.*)$`)
	zoneOffset   = regexp.MustCompile(`^(?:UTC|GMT)?([+-])([01]?\d)(?::?([0-5]\d))?(?: [A-Z]+)?$`)
	spanTerm     = regexp.MustCompile(`^(\d+(?:\.\d+)?) *([a-z]+) *`)
)

// latestMoment is after every delta.
var latestMoment = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)

// parseMoment reads a time in the past as people write it. One without a zone is in that of now. A time in
// the future is refused: it comes from a wrong zone, and would restore the mistake that it was to undo.
func parseMoment(text string, now time.Time) (at time.Time, err error) {
	text = strings.Join(strings.Fields(text), " ")
	span, relative := strings.CutSuffix(strings.ToLower(text), " ago")
	switch {
	case span == "latest" || span == "now":
		return latestMoment, nil
	case relative:
		d, err := parseSpan(span)
		return now.Add(-d), err
	case strings.HasPrefix(text, "@"):
		seconds, err := strconv.ParseFloat(text[1:], 64)
		if err != nil || !(seconds >= 0 && seconds < float64(latestMoment.Unix())) {
			return at, errors.New("write seconds since 1970 after the @")
		}
		at = time.UnixMicro(int64(seconds*1e6 + 0.5))
	default:
		if at, err = parseCalendarTime(text, now); err != nil {
			return at, err
		}
	}
	if at.After(now) {
		return at, fmt.Errorf("%s is in the future, by %v: add the date or the zone, or write latest", at.Format(backup.TimeFormat), at.Sub(now).Round(time.Second))
	}
	return at, nil
}

func parseCalendarTime(text string, now time.Time) (time.Time, error) {
	parts := calendarTime.FindStringSubmatch(text)
	if parts == nil {
		if _, err := parseSpan(strings.TrimPrefix(text, "-")); err == nil {
			return time.Time{}, fmt.Errorf("write %q", strings.TrimPrefix(text, "-")+" ago")
		}
		return time.Time{}, errors.New("it is ambiguous or no time: write one " + momentExamples)
	}
	day, clock := strings.ToLower(parts[1]), strings.Replace(parts[2], ",", ".", 1)
	zone, err := parseZone(parts[3], now.Location())
	if err != nil {
		return time.Time{}, err
	}
	switch day {
	case "", "today":
		day = now.In(zone).Format(time.DateOnly)
	case "yesterday":
		day = now.In(zone).AddDate(0, 0, -1).Format(time.DateOnly)
	}
	if strings.Count(clock, ":") == 1 {
		clock += ":00"
	}
	wall, err := time.Parse(time.DateTime, day+" "+clock)
	if err != nil {
		return time.Time{}, fmt.Errorf("%s %s is no date and time: write the year, the month and the day", day, clock)
	}
	return inZone(wall, zone)
}

func parseZone(text string, local *time.Location) (*time.Location, error) {
	upper := strings.ToUpper(text)
	if offset := zoneOffset.FindStringSubmatch(upper); offset != nil {
		d, err := time.ParseDuration(offset[1] + offset[2] + "h0" + offset[3] + "m")
		return time.FixedZone("", int(d.Seconds())), err
	}
	switch upper {
	case "":
		return local, nil
	case "Z", "UTC", "GMT":
		return time.UTC, nil
	case "AM", "PM":
		return nil, errors.New("write the hour from 0 to 23")
	}
	if zone, err := time.LoadLocation(text); err == nil && strings.Contains(text, "/") {
		return zone, nil
	}
	return nil, fmt.Errorf("the zone %.40q is unknown, or names several: write UTC, an offset such as +01:00, or a place such as Europe/Berlin", text)
}

// inZone returns the moment at which a zone's clocks show a time, which is given in UTC.
func inZone(wall time.Time, zone *time.Location) (time.Time, error) {
	var found []time.Time
	for _, near := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
		_, offset := wall.Add(near).In(zone).Zone()
		at := wall.Add(-time.Duration(offset) * time.Second).In(zone)
		if _, actual := at.Zone(); actual == offset && (len(found) == 0 || !found[0].Equal(at)) {
			found = append(found, at)
		}
	}
	switch len(found) {
	case 0:
		return time.Time{}, fmt.Errorf("the clocks in %v skipped that time: add an offset such as +01:00", zone)
	case 1:
		return found[0], nil
	}
	return time.Time{}, fmt.Errorf("the clocks showed that time twice: write %s or %s", found[0].Format(time.RFC3339), found[1].Format(time.RFC3339))
}

// maxSpan keeps sums of durations from overflowing.
const maxSpan = 100 * 365 * 24 * time.Hour

// parseSpan reads a duration such as 90s, 1h30m, 7d or "2 hours".
func parseSpan(text string) (sum time.Duration, err error) {
	for rest := strings.TrimSpace(text); ; {
		term := spanTerm.FindStringSubmatch(rest)
		if term == nil || unitOf(term[2]) == 0 {
			return 0, errors.New("write a duration with a unit, such as 90s, 1h30m or 7d")
		}
		n, _ := strconv.ParseFloat(term[1], 64)
		d := n * float64(unitOf(term[2]))
		if d > float64(maxSpan-sum) {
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

// spanFlag is a positive duration that may be given in days.
type spanFlag time.Duration

func (f *spanFlag) Type() string { return "duration" }

func (f *spanFlag) Set(text string) error {
	d, err := parseSpan(text)
	if err == nil && d == 0 {
		return errors.New("choose a duration above zero")
	}
	*f = spanFlag(d)
	return err
}

func (f *spanFlag) String() string {
	const day = 24 * time.Hour
	if d := time.Duration(*f); d == 0 || d%day != 0 {
		return d.String()
	}
	return fmt.Sprintf("%dd", time.Duration(*f)/day)
}
