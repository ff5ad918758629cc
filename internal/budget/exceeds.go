package budget

// Exceeds reports whether a request that needs n bytes is too large even for an empty budget, so that a retry is
// useless. It compares n with seven eighths of the limit. The last eighth is a margin, because callers often
// underestimate n.
func (b *Budget) Exceeds(n int) bool { return exceeds(n, b.Max) }

// Exceeds reports whether a request for n units is too large ever to succeed. The given user could not acquire that
// much even if the whole budget were free.
func (s *Shared) Exceeds(owner string, n int) bool {
	if owner == "" {
		return int64(n) > s.Max
	}
	return exceeds(n, s.Max)
}

func exceeds(n int, limit int64) bool { return int64(n) > limit-limit/sparedPart }
