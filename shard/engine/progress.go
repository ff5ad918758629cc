package engine

// MovesPerReport is the most moves that an iterator makes without a report. Each move may read several large values,
// since it passes the overwritten versions of a key.
const MovesPerReport = 16

// Progress implements [Iterator.OnProgress] for the engines.
type Progress struct {
	// Func is nil if the iterator's user wants no reports.
	Func func(at []byte) error
	// Err is what Func has returned during the current move. The iterator clears it before each move.
	Err   error
	moves int
}

// Report calls Func, and returns whether the move may go on.
func (p *Progress) Report(at []byte) bool {
	p.moves = 0
	if p.Func != nil {
		p.Err = p.Func(at)
	}
	return p.Err == nil
}

// Arrive counts a move that has found a key, and returns whether the iterator is valid there.
func (p *Progress) Arrive(key []byte) bool {
	p.moves++
	return p.moves < MovesPerReport || p.Report(key)
}
