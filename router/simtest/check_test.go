package simtest

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/cycle"
)

// history is what the clients and the stores have seen of one seed.
//
// The order of each key's writes is known, and each read names the last write that it saw. So no search
// is needed: the calls are strictly serializable if no cycle runs through these orders and real time.
type history struct {
	calls []*call
	// writers has the tokens that each key has taken, in order.
	writers map[string][]string
	leases  *leases
	// expiryOf has a call for the expiry of each lease that was read.
	expiryOf map[string]*call
}

// precedence maps a call to those that must follow it, each with the reason.
type precedence map[*call]map[*call]string

func (p precedence) add(first, second *call, reason string) {
	if first == second {
		return
	}
	if p[first] == nil {
		p[first] = map[*call]string{}
	}
	p[first][second] = reason
}

func (h *history) check() error {
	byToken := map[string]*call{}
	var effective []*call
	for _, c := range h.calls {
		if err := h.checkEffect(c); err != nil {
			return err
		}
		if c.outcome == succeeded || h.applied(c) {
			byToken[c.token] = c
			effective = append(effective, c)
		}
	}
	order := precedence{}
	for key, tokens := range h.writers {
		for i, token := range tokens {
			if byToken[token] == nil {
				return fmt.Errorf("no call has written %q to %s", token, key)
			}
			if i > 0 {
				order.add(byToken[tokens[i-1]], byToken[token], "wrote "+key+" before")
			}
		}
	}
	for _, c := range effective {
		if c.outcome != succeeded { // it may take effect at any later time
			continue
		}
		if err := h.addReads(order, c, byToken); err != nil {
			return err
		}
		for _, other := range effective {
			if c.returned < other.called {
				order.add(c, other, "returned before the call of")
			} else if slices.Contains(other.after, c) {
				order.add(c, other, "is in a pipeline before")
			}
		}
	}
	return order.checkAcyclic(effective)
}

// checkEffect checks that a call has written all its keys once or none of them, as its outcome says.
func (h *history) checkEffect(c *call) error {
	want := 0
	if c.outcome == succeeded || (c.outcome == unknown && h.applied(c)) {
		want = 1
	}
	for _, a := range c.accesses {
		if n := h.writes(a); a.token != "" && n != want {
			return fmt.Errorf("%s was written %d times, want %d, by %v", a.key, n, want, c)
		}
	}
	return nil
}

func (h *history) applied(c *call) bool {
	return slices.ContainsFunc(c.accesses, func(a access) bool { return h.writes(a) > 0 })
}

func (h *history) writes(a access) (n int) {
	for _, token := range h.writers[a.key] {
		if token == a.token {
			n++
		}
	}
	return n
}

// addReads puts a call after each write that it saw, and before the next.
func (h *history) addReads(order precedence, c *call, byToken map[string]*call) error {
	for _, a := range c.accesses {
		tokens := h.writers[a.key]
		if a.token != "" {
			if want := lengthOf(a.key, tokens[:slices.Index(tokens, a.token)+1]); kindOf(a.key) != register && a.result != want {
				return fmt.Errorf("the length of %s was %s after %v", a.key, want, c)
			}
			continue
		}
		if kindOf(a.key) == lease {
			if err := h.addLeaseRead(order, c, a); err != nil {
				return err
			}
			continue
		}
		seen := writesSeen(a, tokens)
		if seen < 0 || slices.Contains(tokens[:seen], c.token) {
			return fmt.Errorf("%s never was %q before %v", a.key, a.result, c)
		}
		if seen > 0 {
			order.add(byToken[tokens[seen-1]], c, "wrote the "+a.key+" that was read by")
		}
		if seen < len(tokens) {
			order.add(c, byToken[tokens[seen]], "read "+a.key+" before the write of")
		}
	}
	return nil
}

func lengthOf(key string, tokens []string) string {
	if kindOf(key) == list {
		return strconv.Itoa(len(tokens))
	}
	return strconv.Itoa(len(strings.Join(tokens, "")))
}

// writesSeen returns after how many writes a key had the value that a read saw, or -1 if it never had.
func writesSeen(read access, tokens []string) int {
	value := ""
	for i, token := range tokens {
		if value == read.result {
			return i
		}
		if kindOf(read.key) == register {
			value = ""
		}
		value += token
	}
	if value == read.result {
		return len(tokens)
	}
	return -1
}

func (p precedence) checkAcyclic(calls []*call) error {
	found := cycle.Find(calls, func(c *call) []*call { return slices.Collect(maps.Keys(p[c])) })
	if found == nil {
		return nil
	}
	var b strings.Builder
	for i, c := range found {
		fmt.Fprintf(&b, "\n%v\n    %s", c, p[c][found[(i+1)%len(found)]])
	}
	return fmt.Errorf("no serial order fits:%s the first", &b)
}

// fate names what became of a call.
func (h *history) fate(c *call) string {
	switch {
	case c.outcome != unknown:
		return string(c.outcome)
	case h.applied(c):
		return "unknown and applied"
	}
	return "unknown and absent"
}

func (h *history) String() string {
	var b strings.Builder
	for _, c := range slices.SortedFunc(slices.Values(h.calls), func(a, b *call) int { return int(a.called - b.called) }) {
		fmt.Fprintln(&b, c)
	}
	for _, key := range slices.Sorted(maps.Keys(h.writers)) {
		fmt.Fprintln(&b, key, h.writers[key])
	}
	return b.String()
}

func TestTheCheckerFindsEachAnomaly(t *testing.T) {
	read := func(key, saw string) access { return access{key: key, result: saw} }
	write := func(key, token string) access { return access{key: key, token: token} }
	at := func(called, returned int64, token string, o outcome, accesses ...access) *call {
		return &call{called: called, returned: returned, token: token, outcome: o, accesses: accesses}
	}
	both := []access{write("r", "A"), write("2r", "A")}
	for name, c := range map[string]struct {
		calls []*call
		r, r2 []string
		want  string
	}{
		"lost":    {[]*call{at(1, 2, "A", succeeded, both...)}, nil, nil, "0 times"},
		"twice":   {[]*call{at(1, 2, "A", unknown, both[0])}, []string{"A", "A"}, nil, "2 times"},
		"half":    {[]*call{at(1, 2, "A", unknown, both...)}, []string{"A"}, nil, "0 times"},
		"refused": {[]*call{at(1, 2, "A", refused, both[0])}, []string{"A"}, nil, "want 0"},
		"dirty":   {[]*call{at(1, 2, "B", succeeded, read("r", "A"))}, nil, nil, "never was"},
		"stale":   {[]*call{at(1, 2, "A", succeeded, both[0]), at(3, 4, "B", succeeded, read("r", ""))}, []string{"A"}, nil, "no serial order"},
		"fractured": {
			[]*call{at(1, 4, "A", unknown, both...), at(2, 3, "B", succeeded, read("r", "A"), read("2r", ""))}, []string{"A"}, []string{"A"}, "no serial order",
		},
		"write skew": {
			[]*call{at(1, 4, "A", succeeded, read("2r", ""), write("r", "A")), at(2, 3, "B", succeeded, read("r", ""), write("2r", "B"))},
			[]string{"A"},
			[]string{"B"},
			"no serial order",
		},
	} {
		h := &history{calls: c.calls, writers: map[string][]string{"r": c.r, "2r": c.r2}}
		if err := h.check(); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}
