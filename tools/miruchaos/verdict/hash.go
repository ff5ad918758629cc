package verdict

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"sync"
)

// Hash checks the reads of a large Redis hash, which one writer repeatedly fills and deletes. Each write gives all
// fields the same value. So a read must find either no fields, or all fields with equal values. The result must not
// be stale either. Hash is safe for concurrent use.
type Hash struct {
	mu     sync.Mutex
	writes []*hashWrite // write n is at index n-1
	// floor is the number of the newest write that is known to have taken effect, because it was acknowledged or a
	// read has returned it. Later reads must not return an older acknowledged write.
	floor int
	reads int
	found error // the first violation
}

type hashWrite struct {
	deletes, read bool
	outcome       outcome
}

// Write calls the given function to write the hash, and records the outcome. The function gets a sequence number. It
// must write this number as the first word of each value, so that Read can identify the write.
func (h *Hash) Write(deletes bool, write func(number int) error) error {
	w := &hashWrite{deletes: deletes, outcome: unknown}
	h.mu.Lock()
	h.writes = append(h.writes, w)
	number := len(h.writes)
	h.mu.Unlock()

	err := write(number)

	h.mu.Lock()
	defer h.mu.Unlock()
	w.outcome = outcomeOf(err)
	if w.outcome == acknowledged {
		h.floor = number
	}
	if w.outcome == refused && w.read {
		h.fail("write %d was read, and then refused", number)
	}
	return err
}

// Read calls the given function to read the Redis hash, and checks the result. The function must return the values of
// the fields that it has found. The argument "fields" is how many it has requested.
func (h *Hash) Read(fields int, read func() ([]string, error)) error {
	h.mu.Lock()
	floor := h.floor
	h.mu.Unlock()

	values, err := read()
	if err != nil {
		return err
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	h.reads++
	switch other := slices.IndexFunc(values, func(v string) bool { return v != values[0] }); {
	case len(values) == 0:
		h.checkAbsent(floor)
	case other >= 0:
		h.fail("a read mixes the writes %s and %s", firstWord(values[0]), firstWord(values[other]))
	case len(values) != fields:
		h.fail("a read shows %d of %d fields of write %s", len(values), fields, firstWord(values[0]))
	default:
		h.checkShown(floor, firstWord(values[0]))
	}
	return nil
}

// mayShow reports whether a read may return the value of the given write. Writes are numbered in order. "floor" is
// the newest write that had certainly taken effect when the read began. The read must not return an older
// acknowledged write. It may return any write with an unknown outcome, because such a write can take effect late.
func (h *Hash) mayShow(floor, number int) bool {
	outcome := h.writes[number-1].outcome
	return outcome == unknown || (outcome == acknowledged && number >= floor)
}

func (h *Hash) checkAbsent(floor int) {
	if floor == 0 {
		return
	}
	for i, w := range h.writes {
		if w.deletes && h.mayShow(floor, i+1) {
			return
		}
	}
	h.fail("a read finds nothing after write %d, which no deletion has followed", floor)
}

func (h *Hash) checkShown(floor int, word string) {
	number, err := strconv.Atoi(word)
	switch {
	case err != nil || number < 1 || number > len(h.writes) || h.writes[number-1].deletes:
		h.fail("a read shows %q, which was never written", word)
	case !h.mayShow(floor, number):
		h.fail("a read shows write %d, which was refused or is older than write %d", number, floor)
	default:
		h.writes[number-1].read = true
		h.floor = max(h.floor, number)
	}
}

func (h *Hash) fail(format string, args ...any) {
	h.found = cmp.Or(h.found, fmt.Errorf(format, args...))
}

// Result returns the number of reads so far, and the first violation.
func (h *Hash) Result() (reads int, _ error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.reads, h.found
}
