package lineage_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/metapb"
)

func mark(boot, nonce, sequence uint64) *metapb.BootMark {
	return &metapb.BootMark{Boot: boot, Nonce: nonce, Sequence: sequence}
}

func TestAWitnessAcceptsOnlyDescendantsOfTheBootThatItSaw(t *testing.T) {
	seen := mark(5, 55, 100)
	after := func(ancestors ...*metapb.BootMark) lineage.Claim {
		return lineage.Claim{Boot: 9, Nonce: 99, Ancestors: ancestors}
	}
	for name, c := range map[string]struct {
		claim   lineage.Claim
		refusal string
	}{
		"the same process": {lineage.Claim{Boot: 5, Nonce: 55, Synced: 100}, ""},
		"the same process, without a sequence number": {lineage.Claim{Boot: 5, Nonce: 55}, ""},
		"a restart":                          {after(mark(4, 44, 10), mark(5, 55, 100)), ""},
		"restarts that the witness missed":   {after(mark(5, 55, 120), mark(8, 88, 130)), ""},
		"more restarts than are listed":      {after(mark(8, 88, 130)), ""},
		"an earlier release":                 {after(), ""},
		"a loss that the store has noticed":  {after(lineage.WithoutSequences([]*metapb.BootMark{mark(5, 55, 1)})...), ""},
		"a lower boot":                       {lineage.Claim{Boot: 4, Nonce: 44}, "boot 5 has been seen"},
		"the first start of a copy":          {lineage.Claim{Boot: 5, Nonce: 56}, "another process"},
		"a later start of a copy":            {after(mark(4, 44, 10), mark(5, 56, 200)), "copied before boot 5"},
		"a copy whose first starts failed":   {after(mark(4, 44, 10)), "copied before boot 5"},
		"a copy of a running store":          {after(mark(5, 55, 99)), "has synced 100"},
		"a machine reverted with its memory": {lineage.Claim{Boot: 5, Nonce: 55, Synced: 99}, "gone back"},
	} {
		err := lineage.Check(seen, c.claim)
		old, refused := errors.AsType[*lineage.OldCopyError](err)
		switch {
		case refused != (c.refusal != ""):
			t.Errorf("%s: got %v, want the refusal %q", name, err, c.refusal)
		case refused && (!strings.Contains(err.Error(), c.refusal) || old.Detail.SeenBoot != 5):
			t.Errorf("%s: got %v, want %q and boot 5", name, old.Detail, c.refusal)
		}
		if err := lineage.Check(nil, c.claim); err != nil {
			t.Errorf("%s: a new witness says %v", name, err)
		}
	}
}

func TestExtendForgetsTheOldestAncestors(t *testing.T) {
	var all []*metapb.BootMark
	for boot := range uint64(lineage.MaxAncestors + 2) {
		all = lineage.Extend(all, mark(boot+1, 0, 0))
	}
	if len(all) != lineage.MaxAncestors || all[0].Boot != 3 {
		t.Errorf("got %d ancestors from boot %d, want %d from boot 3", len(all), all[0].Boot, lineage.MaxAncestors)
	}
}
