package cli

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"
	_ "time/tzdata" // Embed the time zone database, which a container may lack.
)

var zoneOffset = regexp.MustCompile(`^(?:UTC|GMT)?([+-])([01]?\d)(?::?([0-5]\d))?(?: [A-Z]+)?$`)

// If the environment variable TZ cannot be parsed, miructl uses a time zone with the offset of UTC. unknownZone is
// the abbreviation of that zone.
const unknownZone = "?"

// localZone returns the zone that the variable TZ names. time.Local is not enough, because it silently falls back
// to UTC for a POSIX rule such as CET-1, and for a mistyped name.
func localZone() *time.Location {
	tz := strings.TrimPrefix(os.Getenv("TZ"), ":")
	if tz == "" || time.Local.String() == tz || tz == "/etc/localtime" {
		return time.Local
	}
	if zone, err := time.LoadLocation(tz); err == nil {
		return zone
	}
	return zoneOfRule(tz)
}

// zoneOfRule returns the zone of a POSIX TZ rule. Go's time package parses such a rule only at the end of a zone file
// (RFC 8536), so this function builds a minimal zone file around the rule. If the rule is malformed, the result has
// the offset zero and the abbreviation unknownZone.
func zoneOfRule(rule string) *time.Location {
	const names = unknownZone + "\x00"
	// The zone file begins with its magic string, 15 reserved bytes, and four 32-bit counts that are zero here.
	block := append([]byte("TZif2"), make([]byte, 15+4*4)...)
	block = binary.BigEndian.AppendUint32(block, 1) // the number of local time types
	block = binary.BigEndian.AppendUint32(block, uint32(len(names)))
	// Append the zone file's only "local time type" record (RFC 8536). Its six zero bytes mean no offset from UTC.
	block = append(block, make([]byte, 6)...)
	block = append(block, names...)
	zone, err := time.LoadLocationFromTZData(rule, fmt.Appendf(nil, "%s%s\n%s\n", block, block, rule))
	if err != nil {
		return time.FixedZone(unknownZone, 0)
	}
	return zone
}

// parseZone parses a time zone, given as an offset, a place such as Europe/Berlin, or an abbreviation. Many
// abbreviations stand for several zones, so the only ones accepted are Z, UTC, GMT and the abbreviations of
// now.Location().
func parseZone(text string, now time.Time) (*time.Location, error) {
	upper := strings.ToUpper(text)
	if offset := zoneOffset.FindStringSubmatch(upper); offset != nil {
		d, err := time.ParseDuration(offset[1] + offset[2] + "h0" + offset[3] + "m")
		return time.FixedZone("", int(d.Seconds())), err
	}
	switch upper {
	case "":
		if name, _ := now.Zone(); name == unknownZone {
			return nil, errors.New("the variable TZ names no known zone: correct it, or add UTC, an offset or a place to the time")
		}
		return now.Location(), nil
	case "Z", "UTC", "GMT":
		return time.UTC, nil
	}
	for months := range 12 {
		if name, offset := now.AddDate(0, -months, 0).Zone(); name == upper && name != unknownZone {
			return time.FixedZone(name, offset), nil
		}
	}
	if zone, err := time.LoadLocation(text); err == nil && strings.Contains(text, "/") {
		return zone, nil
	}
	return nil, fmt.Errorf("the zone %.40q is unknown, or names several: write UTC, an offset such as +01:00, or a place such as Europe/Berlin", text)
}

// inZone returns the moment at which the clocks in the given zone show the date and time in "wall". For example, to
// ask for 14:00 local time, pass 14:00 UTC. inZone fails if the clocks skip or repeat that time, for example because
// of daylight saving time.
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
