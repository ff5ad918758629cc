// Package phrase formats the values that appear in the placement driver's messages, such as durations and lists of
// stores. pd/cluster and pd/health share it, so that their messages look alike. It has no state, and imports no other
// package of pd.
package phrase

import (
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
)

// Duration formats a duration in a single unit, rounded down: "90 s", "5 min" or "3 h".
func Duration(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s", int(d.Seconds()))
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", int(d.Minutes()))
	}
	return fmt.Sprintf("%d h", int(d.Hours()))
}

// Stores names one or more stores: "store 2" or "stores 1, 2 and 3".
func Stores(ids []ident.StoreID) string {
	if len(ids) == 1 {
		return fmt.Sprintf("store %v", ids[0])
	}
	var words []string
	for _, id := range ids[:len(ids)-1] {
		words = append(words, id.String())
	}
	return fmt.Sprintf("stores %s and %v", strings.Join(words, ", "), ids[len(ids)-1])
}

// StoresHave returns "store 2 has" or "stores 2 and 3 have".
func StoresHave(ids []ident.StoreID) string {
	if len(ids) == 1 {
		return Stores(ids) + " has"
	}
	return Stores(ids) + " have"
}

// Children names the two shards that a split creates: "shards 3 and 4".
func Children(split *metapb.Split) string {
	return fmt.Sprintf("shards %d and %d", split.Children[0].Shard, split.Children[1].Shard)
}

// Printable shortens text that another process has sent, and replaces the characters that could control a terminal.
func Printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '?'
	}, fmt.Sprintf("%.300s", text))
}
