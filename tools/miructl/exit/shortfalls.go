package exit

import (
	"fmt"
	"strings"
)

// Shortfalls collects the ways in which a command delivers less than it was asked for. Each shortfall fails the
// command unless the user has given --allow-incomplete, because a scheduled job sees only the exit code.
type Shortfalls struct {
	// Allowed makes each shortfall a warning, which goes to Warnf.
	Allowed bool
	Warnf   func(format string, args ...any)

	found []string
}

// Addf records a shortfall.
func (s *Shortfalls) Addf(format string, args ...any) {
	if s.Allowed {
		s.Warnf(format, args...)
		return
	}
	s.found = append(s.found, fmt.Sprintf(format, args...))
}

// Err returns nil if the caller accepts all shortfalls so far. outcome says what the command has done.
func (s *Shortfalls) Err(outcome string) error {
	if len(s.found) == 0 {
		return nil
	}
	return Incomplete(fmt.Errorf("%s: %s\n--allow-incomplete accepts that.", outcome, strings.Join(s.found, "; ")))
}
