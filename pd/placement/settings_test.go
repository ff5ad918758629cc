package placement

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestSettingsRoundTrip(t *testing.T) {
	values := map[string]string{}
	for _, s := range Settings() {
		values[s.Name] = s.Value(Rules{}.WithDefaults())
	}
	r, ignored := RulesOf(values)
	if len(ignored) > 0 || !reflect.DeepEqual(r, Rules{}.WithDefaults()) {
		t.Errorf("the defaults came back as %+v, %v", r, ignored)
	}
	r, ignored = RulesOf(map[string]string{"placement.replicas": "5", "store.down-after": "20s", "placement.labels": "dc, host"})
	if len(ignored) > 0 || r.Replicas != 5 || r.DownAfter != 20*time.Second || !slices.Equal(r.Labels, []string{"dc", "host"}) {
		t.Errorf("%+v, %v", r, ignored)
	}
}

func TestDaysAndOffAreAcceptedAndSoAreTheirStoredForms(t *testing.T) {
	for _, c := range []struct{ name, value, shown string }{
		{"level.raise-after", "30d", "720h0m0s"},
		{"level.raise-after", "off", "off"},
		{"level.raise-after", "876000h0m0s", "off"},
		{"verify.interval", "1 week", "168h0m0s"},
	} {
		stored, err := Change(nil, c.name, c.value)
		rules, _ := RulesOf(stored)
		if s, _ := Lookup(c.name); err != nil || s.Value(rules) != c.shown {
			t.Errorf("%s=%s is stored as %v, and shown as %s: %v", c.name, c.value, stored, s.Value(rules), err)
		}
	}
	if _, err := Change(nil, "store.down-after", "off"); err == nil {
		t.Error("store.down-after can be off")
	}
}

func TestABadStoredSettingDoesNotAffectTheOthers(t *testing.T) {
	// The first duration contradicts the default of the second.
	good := map[string]string{ReplicasSetting: "4", "store.disconnected-after": "10m", "store.down-after": "20m"}
	want := Rules{Replicas: 4, DisconnectedAfter: 10 * time.Minute, DownAfter: 20 * time.Minute}.WithDefaults()
	for _, s := range append(Settings(), Setting{Name: "of.a-newer-release"}) {
		if good[s.Name] != "" {
			continue
		}
		stored := maps.Clone(good)
		stored[s.Name] = "a,b,c,d,e,f,g,h,i" // valid for no setting
		if got, ignored := RulesOf(stored); !reflect.DeepEqual(got, want) || len(ignored) != 1 || ignored[s.Name] == nil {
			t.Errorf("bad %s: rules %+v, ignored %v", s.Name, got, ignored)
		}
		if next, err := Change(stored, "store.down-after", "30m"); err != nil || next["store.down-after"] != "30m" || len(next) != len(stored) {
			t.Errorf("changing another setting beside a bad %s: %v, %v", s.Name, next, err)
		}
		if next, err := Change(stored, s.Name, ""); err != nil || !maps.Equal(next, good) {
			t.Errorf("removing a bad %s: %v, %v", s.Name, next, err)
		}
		if _, err := Change(good, s.Name, stored[s.Name]); err == nil || !strings.Contains(err.Error(), s.Name) || strings.Contains(err.Error(), "strconv") {
			t.Errorf("setting a bad %s: %v", s.Name, err)
		}
	}
}

func TestARefusedChangeNamesTheRemedy(t *testing.T) {
	stored := map[string]string{LabelsSetting: "dc", IsolationSetting: "dc"}
	for _, c := range []struct{ name, value, want string }{
		{ReplicasSetting, "2", "a majority of 2 is 2"},
		{ReplicasSetting, "4", "give 3 or 5"},
		{ReplicasSetting, "6", "give 5 or 7"},
		{ReplicasSetting, "0", "give an odd number from 1 to 7"},
		{ReplicasSetting, "8", "give an odd number from 1 to 7"},
		{ReplicasSetting, "three", "give an odd number from 1 to 7"},
		{"store.down-after", "20", "give a duration with its unit, such as 5m"},
		{"store.down-after", "3s", "longer than store.disconnected-after (5s)"},
		{LabelsSetting, "zone", `placement.isolation "dc" must be one of`},
		{LabelsSetting, "", `placement.isolation "dc" must be one of`},
		{"split.auto", "true", "give on or off"},
		{"split.bytes", "8", "give a unit, such as 8GiB"},
		{"split.bytes", "-1GiB", "give a size, such as 8GiB"},
		{"placement.replica", "", "there is no setting"},
	} {
		if _, err := Change(stored, c.name, c.value); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s=%s: got %v, want %q", c.name, c.value, err, c.want)
		}
	}
}
