package cli

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/tools/miructl/importer"
)

func TestTheQuestionBeforeARepairHasItsNumbers(t *testing.T) {
	found := []importer.Mismatch{{Problem: "is missing"}, {Problem: "is not in Redis"}, {Problem: "is not in Redis"}}
	if got := describeRepair(found, namespaceView{Name: "shop"}); !strings.Contains(got, "copies 1 key from Redis and deletes 2 keys") ||
		strings.Contains(got, "IN USE") {
		t.Errorf("an idle namespace: %s", got)
	}
	found = append(found, importer.Mismatch{Library: "old", Problem: "is not in Redis"})
	if got := describeRepair(found, namespaceView{}); !strings.Contains(got, "deletes 2 keys") || !strings.Contains(got, "it copies 0 and deletes 1") {
		t.Errorf("with a library: %s", got)
	}
	if got := describeRepair(found, namespaceView{Name: "shop", Writes: 3}); !strings.Contains(got, "IT IS IN USE") {
		t.Errorf("a namespace that is written: %s", got)
	}
}
