package verdict

import (
	"fmt"
	"time"
)

// Lifetime is what the writer of an item knows. An item is a key or an element that is created once, and
// perhaps removed later. A zero time stands for a call that was not made, or not acknowledged.
type Lifetime struct {
	Name                                 string
	Creating, Created, Removing, Removed time.Time
	// DoubtedFrom, unless zero, is when the cluster may have lost these writes.
	DoubtedFrom time.Time
}

// cutSlack covers the rounding of a cut's time.
const cutSlack = 5 * time.Millisecond

// Check compares the lifetime with the state of one moment.
func (l *Lifetime) Check(at time.Time, present bool) error {
	surelyBy := func(t time.Time) bool { return !t.IsZero() && t.Before(at.Add(-cutSlack)) }
	perhapsBy := func(t time.Time) bool { return !t.IsZero() && t.Before(at.Add(cutSlack)) }
	switch {
	case perhapsBy(l.DoubtedFrom):
	case present && !perhapsBy(l.Creating):
		return fmt.Errorf("%s is there %v before its creation", l.Name, l.Creating.Sub(at))
	case present && surelyBy(l.Removed):
		return fmt.Errorf("%s has returned %v after its removal", l.Name, at.Sub(l.Removed))
	case !present && surelyBy(l.Created) && !perhapsBy(l.Removing):
		return fmt.Errorf("%s is missing %v after its creation", l.Name, at.Sub(l.Created))
	}
	return nil
}
