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
	// DoubtedFrom, unless zero, is the time from which the cluster may have lost the item's creation or removal.
	DoubtedFrom time.Time
}

// cutSlack allows for the rounding of the time at which a backup was taken.
const cutSlack = 5 * time.Millisecond

// Check fails if the item's presence at the given time contradicts what its writer knows.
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
