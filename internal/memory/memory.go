// Package memory finds out how much memory a process may use (memory.go), and divides it
// among the caches and buffers of each daemon (plans.go).
package memory

import (
	"errors"
	"fmt"
	"strings"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/dustin/go-humanize"
)

// MiB is a mebibyte.
const MiB = 1 << 20

// Size is a number of bytes. As a flag it accepts units.
type Size int64

// Set implements pflag.Value.
func (s *Size) Set(text string) error {
	n, err := humanize.ParseBytes(strings.TrimSpace(text))
	// ParseBytes skips commas, so 1,5GiB would be 15 GiB.
	if err != nil || n > 1<<50 || strings.Contains(text, ",") {
		return errors.New("give a size such as 512MiB or 1.5GiB")
	}
	*s = Size(n)
	return nil
}

// Type implements pflag.Value.
func (*Size) Type() string { return "size" }

// String returns the exact size in a form that Set accepts.
func (s Size) String() string {
	if s == 0 || s%MiB != 0 {
		return fmt.Sprint(int64(s))
	}
	return fmt.Sprintf("%dMiB", s/MiB)
}

// Available returns the limit of this process's cgroup or the machine's memory, whichever is
// less, and which of the two it is. It returns 0 if neither is known.
func Available() (size Size, source string) {
	machine, _ := memlimit.FromSystem()
	if limit, err := memlimit.FromCgroup(); err == nil && (limit < machine || machine == 0) {
		return wholeMiB(Size(limit)), "cgroup"
	}
	return wholeMiB(Size(machine)), "machine"
}
