package adminview

import (
	"slices"
	"strconv"
	"strings"
)

// Change summarizes what an operation does to a shard, such as moving a replica from one store to another.
type Change struct {
	// Kind says what the operation does. It is "move", "add" or "remove" for a replica, "transfer" for the
	// leadership, or "split". It is empty for anything else.
	Kind string `json:"kind"`
	// From is the store that loses a replica or the leadership, and To is the store that gains it. Zero means no
	// store.
	From uint64 `json:"from"`
	To   uint64 `json:"to"`
}

// Change derives the operation's main effect by comparing the shard's voters and leader before and after.
func (op Operation) Change() Change {
	from, to := parseLayout(op.From), parseLayout(op.To)
	lost, gained := from.firstNotIn(to), to.firstNotIn(from)
	switch {
	case len(op.Children) > 0:
		return Change{Kind: "split"}
	case lost != 0 && gained != 0:
		return Change{"move", lost, gained}
	case gained != 0:
		return Change{"add", 0, gained}
	case lost != 0:
		return Change{"remove", lost, 0}
	case to.leader != 0 && to.leader != from.leader:
		return Change{"transfer", from.leader, to.leader}
	}
	return Change{}
}

type layout struct {
	voters []uint64
	leader uint64
}

// parseLayout parses the list of a shard's stores, such as "1 2* 3 (4)". A star marks the leader. Parentheses mark a
// learner, which parseLayout skips.
func parseLayout(text string) layout {
	var l layout
	for word := range strings.FieldsSeq(text) {
		number, leads := strings.CutSuffix(word, "*")
		store, err := strconv.ParseUint(number, 10, 64)
		if err != nil {
			continue
		}
		l.voters = append(l.voters, store)
		if leads {
			l.leader = store
		}
	}
	return l
}

func (l layout) firstNotIn(other layout) uint64 {
	for _, store := range l.voters {
		if !slices.Contains(other.voters, store) {
			return store
		}
	}
	return 0
}
