package sim

import (
	"testing"

	"github.com/miruvor/miruvor/internal/threshold"
)

// A seed must do in a test what it does in the command.
func TestMain(m *testing.M) {
	threshold.UseTiny()
	m.Run()
}
