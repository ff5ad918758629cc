package exit

import (
	"fmt"
	"strings"
)

// Shortfalls collects the ways in which a command delivers less than it was asked for. A scheduler such as cron sees
// only the exit code, so each shortfall fails the command unless the user has given --allow-incomplete.
type Shortfalls struct {
	// Allowed lets a command succeed with an incomplete result. What is missing is then only printed as a warning,
	// with Warnf.
	Allowed bool
	Warnf   func(format string, args ...any)

	found []string
}

// Addf records one way in which the command delivers less than it was asked for.
func (s *Shortfalls) Addf(format string, args ...any) {
	if s.Allowed {
		s.Warnf(format, args...)
		return
	}
	s.found = append(s.found, fmt.Sprintf(format, args...))
}

// Err returns an error that lists what is missing from the command's result. The argument should say what the command
// did achieve, and begins the message. Err returns nil if nothing is missing, or if the user has given
// --allow-incomplete.
func (s *Shortfalls) Err(outcome string) error {
	if len(s.found) == 0 {
		return nil
	}
	return Incomplete(fmt.Errorf("%s: %s\n--allow-incomplete accepts that.", outcome, strings.Join(s.found, "; ")))
}
