package kvtext

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// unixPrefix marks an expiry that is written as milliseconds since 1970, so that the number is not mistaken for
// seconds. The numeric form is needed for years after 9999, which RFC 3339 cannot express.
const unixPrefix = "unix-ms:"

// Expiry is what a file says about a record's lifetime. If the fields At and TTL are both zero, the record never
// expires.
type Expiry struct {
	// Stated is false if the file has no column or field for the record's expiry.
	Stated bool
	At     time.Time
	TTL    time.Duration // the time to live, counted from the write of the record
	// Slack is how far a stored time may be from At, and still match.
	Slack time.Duration
}

// Passed reports whether the record has expired.
func (e Expiry) Passed(now time.Time) bool { return !e.At.IsZero() && !e.At.After(now) }

// Matches reports whether the expiry time that the cluster has stored agrees with the file. If the file gives a TTL,
// any stored time other than "never" agrees.
func (e Expiry) Matches(stored time.Time) bool {
	if e.TTL > 0 {
		return !stored.IsZero()
	}
	apartMs := e.At.UnixMilli() - stored.UnixMilli()
	return !e.Stated || max(apartMs, -apartMs) <= e.Slack.Milliseconds()
}

// String formats the expiry for messages, in words that can follow "the key expires".
func (e Expiry) String() string {
	switch {
	case e.TTL > 0:
		return "after " + e.TTL.String()
	case e.At.IsZero():
		return "never"
	}
	return FormatTime(e.At)
}

// parse reads the text of the field "expires" or "ttl". An empty text means that the record never expires.
func (e *Expiry) parse(field, text string) (err error) {
	e.Stated = true
	switch text = strings.TrimSpace(text); {
	case text == "":
	case e.TTL > 0 || !e.At.IsZero():
		return errors.New("both expires and ttl are set: give one")
	case field == fieldTTL:
		if e.TTL, err = time.ParseDuration(text); err != nil || e.TTL < time.Millisecond {
			return fmt.Errorf("ttl %.40q: give a positive duration with a unit, such as 90s or 24h, or nothing for no expiry", text)
		}
	default:
		if e.At, err = parseTime(text); err != nil {
			return fmt.Errorf("expires %.40q: give a time with its zone, such as 2030-01-31T12:00:00Z, or nothing for no expiry", text)
		}
	}
	return nil
}

func parseTime(text string) (t time.Time, err error) {
	if digits, ok := strings.CutPrefix(text, unixPrefix); ok {
		ms, err := strconv.ParseInt(digits, 10, 64)
		return time.UnixMilli(ms), err
	}
	// These are the time zone formats of RFC 3339, strftime and PostgreSQL.
	for _, zone := range []string{"Z07:00", "Z0700", "Z07"} {
		if t, err = time.Parse("2006-01-02T15:04:05"+zone, strings.Replace(text, " ", "T", 1)); err == nil {
			break
		}
	}
	return t, err
}

// FormatTime formats an expiry time in a form that Reader accepts. It returns "" for the zero time.
func FormatTime(t time.Time) string {
	switch {
	case t.IsZero():
		return ""
	case t.UTC().Year() > 9999:
		return unixPrefix + strconv.FormatInt(t.UnixMilli(), 10)
	}
	return t.UTC().Format(time.RFC3339Nano)
}
