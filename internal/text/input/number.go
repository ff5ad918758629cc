package input

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
)

var (
	leadingZeros = regexp.MustCompile(`^([+-]?)0[0_]*(\d[\d_]*)$`)
	thousands    = regexp.MustCompile(`^[1-9]\d{0,2}(,\d{3})+(\.\d+)?[ a-zA-Z]*$`)
	bareFraction = regexp.MustCompile(`^\d*\.\d+$`)
)

// Size reads a number of bytes, with or without a unit.
func Size(text string) (uint64, error) {
	n, err := humanize.ParseBytes(strings.TrimSpace(text))
	switch {
	case strings.Contains(text, ","): // ParseBytes skips commas, so 1,5GiB would be 15 GiB
		return 0, errors.New("write a size without a comma, such as 512MiB or 1.5GiB")
	case err != nil:
		return 0, errors.New("give a size such as 512MiB or 1.5GiB")
	// Reject a size such as 0.5, which would round down to 0 bytes. For many settings, 0 means no limit.
	case n == 0 && strings.ContainsAny(text, "123456789"):
		return 0, errors.New("this is less than one byte: add a unit such as MiB")
	}
	return n, nil
}

// decimal removes leading zeros, from which pflag would conclude that a number is octal.
func decimal(text string, warn func(string)) (string, error) {
	text = strings.TrimSpace(text)
	plain := leadingZeros.ReplaceAllString(text, "$1$2")
	if octal, err := strconv.ParseInt(text, 0, 64); plain != text && err == nil && strconv.FormatInt(octal, 10) != plain {
		warn(fmt.Sprintf("%s is read as %s, not as the octal number %d: remove the leading zero", text, plain, octal))
	}
	return plain, nil
}

// inBytes converts a size to a plain number.
func inBytes(text string, warn func(string)) (string, error) {
	text, _ = decimal(text, warn)
	if _, err := strconv.ParseInt(text, 0, 64); err == nil || text == "" {
		return text, nil
	}
	// Accept sizes such as 1,000,000 and 1000.0, because users' shell scripts rely on them. But warn that they are
	// ambiguous: many countries use the comma for decimals and the point for thousands.
	plain := text
	if thousands.MatchString(text) {
		plain = strings.ReplaceAll(text, ",", "")
	}
	n, err := Size(plain)
	if err != nil {
		return "", err
	}
	if plain != text || bareFraction.MatchString(text) {
		warn(fmt.Sprintf("%s is read as %d B: write sizes with a unit and without separators of thousands", text, n))
	}
	return strconv.FormatUint(n, 10), nil
}
