package budget

// Exceeds reports whether a request that needs n bytes in total is too large for the budget, so that a retry is
// useless. The threshold is seven eighths of the limit, because a caller seldom knows all charges of its
// request.
func (b *Budget) Exceeds(n int) bool { return exceeds(n, b.Max) }

// Exceeds reports whether n units are more than an owner could acquire even if no other owner held any.
func (s *Shared) Exceeds(owner string, n int) bool {
	if owner == "" {
		return int64(n) > s.Max
	}
	return exceeds(n, s.Max)
}

func exceeds(n int, limit int64) bool { return int64(n) > limit-limit/sparedPart }
