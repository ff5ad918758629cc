package budget

// Exceeds reports whether a request that was refused n bytes in all should not be tried again. It counts
// as too large from seven eighths of the limit: a caller seldom knows all that is charged for it.
func (b *Budget) Exceeds(n int) bool { return exceeds(n, b.Max) }

// Exceeds reports whether n units are more than an owner gets even while it is alone.
func (s *Shared) Exceeds(owner string, n int) bool {
	if owner == "" {
		return int64(n) > s.Max
	}
	return exceeds(n, s.Max)
}

func exceeds(n int, limit int64) bool { return int64(n) > limit-limit/sparedPart }
