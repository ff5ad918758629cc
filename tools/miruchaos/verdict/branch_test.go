package verdict

import "testing"

func TestABranchKeepsItsSumAndItsNumberOfAccounts(t *testing.T) {
	b := Branch{"a": {Balance: 7}, "b": {Balance: 3}, "c": {}}
	if b.Check(10, 3) != nil || b.Check(10, 2) == nil || b.Check(9, 3) == nil {
		t.Errorf("%v is judged wrongly", b)
	}
}

func TestACacheTakesEachChangeOnceAndEndsAsTheSnapshot(t *testing.T) {
	cache, later := Branch{"a": {Version: 4}, "b": {Version: 5}, "brief": {Version: 6, Expires: true}}, Branch{"a": {Version: 7}}
	if cache.Apply("a", Account{Version: 4}, false) == nil {
		t.Error("a repeated change is accepted")
	}
	if cache.Apply("a", Account{Version: 7}, false) != nil || cache.CheckEqual(later) == nil {
		t.Error("a missing deletion is accepted")
	}
	if cache.Apply("b", Account{Version: 8}, true) != nil || cache.CheckEqual(later) != nil {
		t.Errorf("%v differs from %v", cache, later)
	}
}
