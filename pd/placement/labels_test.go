package placement

import (
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
)

// storesLabelled has one store for each text, with the labels that the text names.
func storesLabelled(names ...string) *cluster.Survey {
	var survey cluster.Survey
	for i, text := range names {
		s := cluster.StoreInfo{ID: ident.StoreID(i + 1), State: metapb.StoreState_STORE_STATE_UP, Weight: 1, Labels: map[string]string{}}
		for name := range strings.FieldsSeq(text) {
			s.Labels[name] = "x"
		}
		survey.Stores = append(survey.Stores, s)
	}
	return cluster.NewSurvey(survey)
}

func TestAnUnusedLabelIsReportedOnlyIfItLooksLikeAMistake(t *testing.T) {
	for labels, want := range map[string]int{
		"ZONE": 1, "zon": 1, "zones": 1, "zome": 1, "Znoe": 1, "zone rak": 1,
		"owner": 0, "cost": 0, "track": 0, "role": 0, "zone Zone": 0,
	} {
		if got := LabelIssues(storesLabelled(labels), Rules{}.WithDefaults()); len(got) != want {
			t.Errorf("labels %q: got %v, want %d issues", labels, got, want)
		}
	}
}

func TestLabelsWithoutEffectAndMissingLabelsAreReported(t *testing.T) {
	for _, c := range []struct {
		stores    []string
		isolation string
		want      []string
	}{
		{stores: []string{"", ""}},
		{stores: []string{"zone host", "zone host"}, isolation: "zone"},
		{stores: []string{"zone", "Zone"}, want: []string{
			"store 2 has a label without effect: no rule reads the label Zone; placement.labels are zone, rack, host",
			"store 2 has no label zone, so replicas of a shard may be in the same zone",
		}},
		{stores: []string{"", ""}, isolation: "rack", want: []string{
			"store 1 and 1 other have no label rack, so replicas of a shard may be in the same rack",
		}},
	} {
		var got []string
		for _, issue := range LabelIssues(storesLabelled(c.stores...), Rules{Isolation: c.isolation}.WithDefaults()) {
			got = append(got, issue.What)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%q: got %q, want %q", c.stores, got, c.want)
		}
	}
}
