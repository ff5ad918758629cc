package guard

import "testing"

func TestEveryKindOfRequestHasRights(t *testing.T) {
	for kind, judge := range rightsByKind {
		if judge == nil {
			t.Errorf("request kind %d is missing from rightsByKind", kind)
		}
	}
}
