package budget

import "testing"

func TestATenantTakesThreeQuartersOfWhatOthersLeave(t *testing.T) {
	b := &Budget{Max: 1600}
	var first, second Share
	if b.TryAcquireFor(&first, 1201) || !b.TryAcquireFor(&first, b.LargestShare()) || b.TryAcquireFor(&first, 1) {
		t.Errorf("the first tenant holds %d, want 1200", first.Held())
	}
	if !b.TryAcquireSparing(200) {
		t.Error("a caller without a share finds no room")
	}
	if !b.TryAcquireFor(&second, 150) || b.TryAcquireFor(&second, 1) {
		t.Errorf("the second tenant holds %d, want 150", second.Held())
	}
	if b.ReleaseFor(&first, 1200); first.Held() != 0 || b.Used() != 350 {
		t.Errorf("after a release, it holds %d of %d", first.Held(), b.Used())
	}
}
