package readahead

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
)

func withPrefix(prefix []byte) keyspace.Range {
	return keyspace.Range{Start: prefix, End: kvpb.PrefixEnd(prefix)}
}

// pagesAroundM has read two records on each side of {n}m, and both scans have stopped at that limit.
func pagesAroundM() *Pages {
	p := &Pages{}
	for i, request := range p.Requests(withPrefix([]byte("{n}")), []byte("{n}m"), 2) {
		response := &kvpb.ScanPageResponse{More: true}
		for _, name := range []string{"np", "kg"}[i] {
			response.Last = []byte("{n}" + string(name))
			response.Records = append(response.Records, &kvpb.Record{Key: response.Last, Version: uint64(name)})
		}
		p.Add(request, response)
	}
	return p
}

func TestAPageAnswersOnlyForTheRangeThatWasRead(t *testing.T) {
	p := pagesAroundM()
	for name, want := range map[string]string{
		"f": "unknown", "g": "found", "h": "absent", "k": "found", "m": "absent", "n": "found", "p": "found", "p0": "unknown",
	} {
		got := "unknown"
		if record := p.Use([]byte("{n}" + name)); record.GetFound() {
			got = "found"
		} else if record != nil {
			got = "absent"
		}
		if got != want {
			t.Errorf("%s is %s, want %s", name, got, want)
		}
	}
}

func TestANewPageDoesNotOverlapItsNeighbours(t *testing.T) {
	p := pagesAroundM()
	for name, want := range map[string]string{"c": "{n}c-{n}g {n}-{n}c", "x": "{n}x-{n~ {n}p\x00-{n}x"} {
		var ranges []string
		for _, r := range p.Requests(withPrefix([]byte("{n}")), []byte("{n}"+name), 2) {
			ranges = append(ranges, fmt.Sprintf("%s-%s", r.Start, r.End))
		}
		if got := strings.Join(ranges, " "); got != want {
			t.Errorf("the scans around %s are %q, want %q", name, got, want)
		}
	}
}

func TestAComparisonSpansTheUsedKeysOfItsPage(t *testing.T) {
	p := pagesAroundM()
	p.Use([]byte("{n}l"))
	p.Use([]byte("{n}h"))
	got := p.Comparisons()
	if len(got) != 1 || string(got[0].First) != "{n}h" || string(got[0].Last) != "{n}l" || got[0].Records != 1 || got[0].VersionSum != 'k' {
		t.Errorf("got %v, want the range from h to l with the record k", got)
	}
}

func TestAScanStaysWithinTheTagOfItsKey(t *testing.T) {
	p := pagesAroundM()
	for key, want := range map[string]string{"a:{n}:b": "a:{n}", "~{n}{x}": "~{n}", "{}{n}": "", "n}{": "", "}{n}": "}{n}"} {
		prefix := TagPrefix([]byte(key))
		if string(prefix) != want {
			t.Fatalf("%s has the prefix %q", key, prefix)
		}
		if prefix == nil {
			continue
		}
		for _, r := range p.Requests(withPrefix(prefix), []byte(key), 2) {
			if hashes := partition.OfKeys(r.Start, r.End); hashes.First != hashes.Last {
				t.Errorf("%s: a scan from %q to %q", key, r.Start, r.End)
			}
		}
	}
}
