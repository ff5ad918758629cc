package watch

import "testing"

func TestAPageContinuesOnlyPositionsThatItsStoreHasAccepted(t *testing.T) {
	former, present := history{2, 7}, history{3, 8}
	p := page{after: position{former, 10}, reached: position{present, 20}}
	for at, want := range map[position]bool{
		{former, 10}: true, {present, 10}: true, {present, 15}: true,
		{former, 15}: false, {history{3, 9}, 15}: false, {history{3, 0}, 15}: false, {history{4, 8}, 15}: false,
		{present, 9}: false, {present, 20}: false,
	} {
		if got := p.continues(at); got != want {
			t.Errorf("%+v: %v", at, got)
		}
	}
}
