package plural_test

import (
	"testing"

	"github.com/miruvor/miruvor/internal/text/plural"
)

func TestOnlyOneIsSingular(t *testing.T) {
	for want, got := range map[string]string{
		"0 stores":      plural.Of(0, "store"),
		"1 store":       plural.Of(uint32(1), "store"),
		"21 stores":     plural.Of(int64(21), "store"),
		"1 shard has":   plural.Choose(1, "shard has", "shards have"),
		"2 shards have": plural.Choose(2, "shard has", "shards have"),
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
