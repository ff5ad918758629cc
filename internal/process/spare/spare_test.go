package spare

import "testing"

func TestMemoryIsReleasedAfterABurst(t *testing.T) {
	for _, c := range []struct {
		used, capacity int
		kept           bool
	}{
		{0, small, true},
		{0, small + 1, false},
		{8 * small / 8, 8 * small, true},
		{8*small/8 - 1, 8 * small, false},
	} {
		elements := make([]*int, c.used, c.capacity)
		for i := range elements {
			elements[i] = new(int)
		}
		after := Reset(elements)
		if len(after) != 0 || (cap(after) == c.capacity) != c.kept {
			t.Errorf("of %d elements of %d, %d of %d are left", c.used, c.capacity, len(after), cap(after))
		}
		for i, e := range elements {
			if c.kept && e != nil {
				t.Fatalf("element %d of %d is kept alive", i, c.used)
			}
		}
	}
}
