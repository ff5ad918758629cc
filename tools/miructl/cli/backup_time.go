package cli

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/text/input"
	"github.com/miruvor/miruvor/tools/miructl/backup"
)

const momentExamples = `such as "10m ago", "14:05", "2030-01-31 14:05:30", "2030-01-31 14:05 UTC", 2030-01-31T14:05:30+01:00 or latest`

var (
	// calendarTime captures the day, the time of day, AM or PM, and the zone. Only the time of day is required.
	calendarTime = regexp.MustCompile(`^(?i)(?:(\d{4}-\d\d-\d\d|today|yesterday)[ t]+)?(\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?) *([ap]m\b)? *(.*)$`)
	// weekday and namedMonth match the dates that date(1), journalctl and systemctl print. The groups of namedMonth
	// are: day and month in either order; an optional year; the time of day with its zone; an optional trailing year.
	weekday    = regexp.MustCompile(`^(?i)(mon|tue|wed|thu|fri|sat|sun),? `)
	namedMonth = regexp.MustCompile(`^(?i)(\d\d? [a-z]{3}|[a-z]{3} \d\d?)(?: (\d{4}))? (\d\d?:.*?)(?: (\d{4}))?$`)
)

// parseMoment parses the point in time to which a backup is restored, such as "10m ago" or "14:05". The default zone
// is now.Location(). A time in the future is refused, because it probably comes from a wrong zone. A restore to such
// a time would yield the newest state, including the mistake that the restore was meant to undo.
func parseMoment(text string, now time.Time) (at time.Time, err error) {
	text = strings.Join(strings.Fields(text), " ")
	span, relative := strings.CutSuffix(strings.ToLower(text), " ago")
	switch {
	case span == "latest" || span == "now":
		return backup.Latest, nil
	case relative:
		d, err := input.Span(span)
		return now.Add(-d), err
	case strings.HasPrefix(text, "@"):
		seconds, err := strconv.ParseFloat(text[1:], 64)
		if err != nil || !(seconds >= 0 && seconds < float64(backup.Latest.Unix())) {
			return at, errors.New("write seconds since 1970 after the @")
		}
		at = time.UnixMicro(int64(seconds*1e6 + 0.5))
	default:
		if at, err = parsePrintedTime(text, now); err != nil {
			return at, err
		}
	}
	if at.After(now) {
		return at, fmt.Errorf("%s is in the future, by %v: add the date or the zone, or write latest", at.Format(backup.TimeFormat), at.Sub(now).Round(time.Second))
	}
	return at, nil
}

// parsePrintedTime parses a date and time that may contain the English names of a weekday and a month. It fails if
// the weekday does not match the date.
func parsePrintedTime(text string, now time.Time) (time.Time, error) {
	day := weekday.FindString(text)
	at, err := parseCalendarTime(withNumericDate(text[len(day):], now), now)
	if err == nil && day != "" && !strings.EqualFold(day[:3], at.Format("Mon")) {
		return at, fmt.Errorf("%s is a %v: correct the date or the weekday", at.Format(time.DateOnly), at.Weekday())
	}
	return at, err
}

// withNumericDate converts a date such as "Jan 31 2030" to the form "2030-01-31". A missing year defaults to the
// current year, or to the previous year if the month is still to come.
func withNumericDate(text string, now time.Time) string {
	parts := namedMonth.FindStringSubmatch(text)
	if parts == nil || (parts[2] != "" && parts[4] != "") {
		return text
	}
	date, err := time.Parse("Jan 2", parts[1])
	if err != nil {
		date, err = time.Parse("2 Jan", parts[1])
	}
	if err != nil {
		return text
	}
	year := now.Year()
	if date.Month() > now.Month() {
		year--
	}
	return cmp.Or(parts[2], parts[4], strconv.Itoa(year)) + date.Format("-01-02 ") + parts[3]
}

func parseCalendarTime(text string, now time.Time) (time.Time, error) {
	parts := calendarTime.FindStringSubmatch(text)
	if parts == nil {
		if _, err := input.Span(strings.TrimPrefix(text, "-")); err == nil {
			return time.Time{}, fmt.Errorf("write %q", strings.TrimPrefix(text, "-")+" ago")
		}
		return time.Time{}, errors.New("it is ambiguous or no time: write one " + momentExamples)
	}
	day, clock := strings.ToLower(parts[1]), strings.Replace(parts[2], ",", ".", 1)
	zone, err := parseZone(parts[4], now)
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
	layout := time.DateTime
	if half := strings.ToUpper(parts[3]); half != "" {
		layout, clock = time.DateOnly+" 3:04:05 PM", clock+" "+half
	}
	wall, err := time.Parse(layout, day+" "+clock)
	if err != nil {
		return time.Time{}, fmt.Errorf("%s %s is no date and time: write the year, the month and the day", day, clock)
	}
	return inZone(wall, zone)
}

// spanFlag is a positive duration that may be given in days.
type spanFlag time.Duration

func (f *spanFlag) Type() string { return "duration" }

func (f *spanFlag) Set(text string) error {
	d, err := input.Span(text)
	if err == nil && d == 0 {
		return errors.New("choose a duration above zero")
	}
	*f = spanFlag(d)
	return err
}

func (f *spanFlag) String() string { return backup.SpanText(time.Duration(*f)) }
