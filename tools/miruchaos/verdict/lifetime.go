package verdict

import (
	"fmt"
	"time"
)

// Lifetime records when a client created and removed one item, which is a key or an element of a collection. An item
// is created only once.
//
// The fields Creating and Removing say when the two calls began. Created and Removed say when they were acknowledged.
// Each field is zero until its event has happened.
type Lifetime struct {
	Name                                 string
	Creating, Created, Removing, Removed time.Time
	// DoubtedFrom is set if a fault may have lost the write that created or removed this key or element. From this
	// time on, Check accepts both its presence and its absence.
	DoubtedFrom time.Time
}

// cutSlack is the tolerance for comparing the time of a write with the time of a cut. A tolerance is needed because the
// cut's time is rounded.
const cutSlack = 5 * time.Millisecond

// Check verifies that a key or element was rightly present or absent at the given time. For example, it fails for a
// key that is present after its removal was acknowledged.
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
