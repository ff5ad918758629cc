package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestMomentsAreReadAsPeopleWriteThemOrRefused(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2030, 11, 5, 15, 0, 0, 0, berlin)
	for text, want := range map[string]string{
		"10m ago":                         "2030-11-05T13:50:00Z",
		" 1 hour 30 Minutes  ago":         "2030-11-05T12:30:00Z",
		"1.5d ago":                        "2030-11-04T02:00:00Z",
		"9:05":                            "2030-11-05T08:05:00Z",
		"yesterday 23:59:59,5":            "2030-11-04T22:59:59.5Z",
		"2030-07-01 12:00":                "2030-07-01T10:00:00Z",
		"2030-07-01T12:00:01.250Z":        "2030-07-01T12:00:01.25Z",
		"2030-07-01 12:00 utc":            "2030-07-01T12:00:00Z",
		"2030-07-01 12:00:00-0530":        "2030-07-01T17:30:00Z",
		"2030-07-01 12:00:00 +0200 CEST":  "2030-07-01T10:00:00Z",
		"2030-07-01 12:00 Asia/Tokyo":     "2030-07-01T03:00:00Z",
		"@1900000000.125":                 "2030-03-17T17:46:40.125Z",
		"latest":                          "9999-01-01T00:00:00Z",
		"":                                "ambiguous",
		"2030-07-01":                      "ambiguous",
		"01/07/2030 12:00":                "ambiguous",
		"1900000000":                      "ambiguous",
		"10m":                             `write "10m ago"`,
		"10 ago":                          "with a unit",
		"1 month ago":                     "with a unit",
		"999999999999d ago":               "too long",
		"2030-07-01 12:00 CST":            "names several",
		"2:30 pm":                         "2030-11-05T13:30:00Z",
		"14:30 pm":                        "no date",
		"8:00 America/New_York":           "2030-11-05T13:00:00Z",
		"Tue Nov  5 14:05:30 CET 2030":    "2030-11-05T13:05:30Z",
		"Tue Nov  5 12:05:30 AM UTC 2030": "2030-11-05T00:05:30Z",
		"Tue 05 Nov 2030 02:05:30 PM CET": "2030-11-05T13:05:30Z",
		"Tue  5 Nov 09:05:30 -03 2030":    "2030-11-05T12:05:30Z",
		"Tue, 05 Nov 2030 14:05:30 +0100": "2030-11-05T13:05:30Z",
		"Nov 05 14:05:30.250000":          "2030-11-05T13:05:30.25Z",
		"Dec 31 14:05:30":                 "2029-12-31T13:05:30Z",
		"Nov 05 15:30:00":                 "in the future",
		"Sun 2030-10-27 02:30:00 CEST":    "2030-10-27T00:30:00Z",
		"Mon 2030-11-05 14:05:30 CET":     "is a Tuesday",
		"Mon 14:05":                       "is a Tuesday",
		"2030-13-01 12:00":                "no date",
		"2030-10-27 02:30":                "twice: write 2030-10-27T02:30:00+02:00 or 2030-10-27T02:30:00+01:00",
		"2030-03-31 02:30":                "skipped",
		"14:30 UTC":                       "in the future, by 30m",
		"@NaN":                            "seconds since 1970",
	} {
		at, err := parseMoment(text, now)
		if got := at.UTC().Format(time.RFC3339Nano); (err == nil && got != want) || (err != nil && !strings.Contains(fmt.Sprint(err), want)) {
			t.Errorf("%q gives %s, %v; want %s", text, got, err, want)
		}
	}
}

func TestALocalTimeFollowsTZOrIsRefused(t *testing.T) {
	for tz, want := range map[string]string{
		"CET-1":                      "11:00",
		"CET-1CEST,M3.5.0,M10.5.0/3": "10:00",
		"<+0530>-5:30":               "06:30",
		"UTC+3":                      "15:00",
		":Asia/Tokyo":                "03:00",
		"Europe/Berln":               "TZ names no known zone",
	} {
		t.Setenv("TZ", tz)
		at, err := parseMoment("2030-07-01 12:00", time.Date(2030, 11, 5, 15, 0, 0, 0, localZone()))
		if got := fmt.Sprint(at.UTC(), err); !strings.Contains(got, want) {
			t.Errorf("TZ=%s gives %s, want %s", tz, got, want)
		}
	}
}
