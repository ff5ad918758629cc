package adminview

import "testing"

func TestAChangeFollowsFromTheLayouts(t *testing.T) {
	for layouts, want := range map[[2]string]Change{
		{"1* 2 3", "2 3 14"}:     {"move", 1, 14},
		{"1* 2 3", "1 2 3*"}:     {"transfer", 1, 3},
		{"1* 2 (3)", "1* 2 3"}:   {"add", 0, 3},
		{"1* 2 3 4", "1* 2 3"}:   {"remove", 4, 0},
		{"1* 2 3 (4)", "1* 2 3"}: {},
		{"1* 2 3", "1 2 3"}:      {},
	} {
		if got := (Operation{From: layouts[0], To: layouts[1]}).Change(); got != want {
			t.Errorf("%q: %+v, want %+v", layouts, got, want)
		}
	}
}
