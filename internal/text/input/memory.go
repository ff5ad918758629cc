package input

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/miruvor/miruvor/internal/process/memory"
)

// maxMemory is the largest value of --memory. It keeps sums of memory sizes from overflowing.
const maxMemory = 1 << 50

// Memory is the value of --memory. At most one field is set.
type Memory struct {
	Size memory.Size
	// Percent is set if the flag gives a percentage of the available memory. For --memory=50% it is 50.
	Percent float64
}

// Of returns the configured memory in bytes, or 0 if none was given. A percentage refers to the available memory.
func (m Memory) Of(available memory.Size) memory.Size {
	if m.Percent == 0 {
		return m.Size
	}
	return max(1, memory.Size(float64(available/memory.MiB)*m.Percent/100)) * memory.MiB
}

// Set implements pflag.Value.
func (m *Memory) Set(text string) error {
	if number, ok := strings.CutSuffix(strings.TrimSpace(text), "%"); ok {
		percent, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
		if valid := err == nil && percent > 0 && percent <= 100; !valid {
			return errors.New("give a percentage above 0 and up to 100, such as 50% or 12.5%")
		}
		*m = Memory{Percent: percent}
		return nil
	}
	n, err := Size(text)
	if err != nil {
		return err
	}
	if n > maxMemory {
		return errors.New("give at most 1PiB")
	}
	*m = Memory{Size: memory.Size(n)}
	return nil
}

// Type implements pflag.Value.
func (*Memory) Type() string { return "size" }

// String returns the exact value in a form that Set accepts.
func (m Memory) String() string {
	if m.Percent != 0 {
		return fmt.Sprintf("%v%%", m.Percent)
	}
	return m.Size.String()
}
