package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// shortfalls collects the ways in which a command delivers less than it was asked for. Scheduled jobs see
// only the exit code, so each one fails the command, unless the caller has given --allow-incomplete.
type shortfalls struct {
	cmd     *cobra.Command
	allowed bool
	found   []string
}

// addShortfallFlag takes the end of the sentence that explains the flag.
func addShortfallFlag(cmd *cobra.Command, when string) *shortfalls {
	s := &shortfalls{cmd: cmd}
	cmd.Flags().BoolVar(&s.allowed, "allow-incomplete", false, "only warn, instead of exiting with 7, if "+when)
	return s
}

func (s *shortfalls) addf(format string, args ...any) {
	if s.allowed {
		warnf(s.cmd, format, args...)
		return
	}
	s.found = append(s.found, fmt.Sprintf(format, args...))
}

// err returns nil if the caller accepts all shortfalls so far. outcome says what the command has done.
func (s *shortfalls) err(outcome string) error {
	if len(s.found) == 0 {
		return nil
	}
	return incomplete{fmt.Errorf("%s: %s\n--allow-incomplete accepts that.", outcome, strings.Join(s.found, "; "))}
}
