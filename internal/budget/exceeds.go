package budget

// Exceeds reports whether a request of n bytes is so large that a retry is useless. That is the case above seven
// eighths of the budget's limit. The threshold is below the full limit because callers often underestimate n.
func (b *Budget) Exceeds(n int) bool { return exceeds(n, b.Max) }

// Largest returns the largest request for which Exceeds is false.
func (b *Budget) Largest() int { return int(b.Max - b.Max/sparedPart) }

// Exceeds reports whether a request for n units is too large ever to succeed. The given user could not acquire that
// much even if the whole budget were free.
func (s *Shared) Exceeds(owner string, n int) bool {
	if owner == "" {
		return int64(n) > s.Max
	}
	return exceeds(n, s.Max)
}

func exceeds(n int, limit int64) bool { return int64(n) > limit-limit/sparedPart }
