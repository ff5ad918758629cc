package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// settingsWith returns some defaults, changed by words such as "a=1".
func settingsWith(words string) Settings {
	s := Settings{Dynamic: []Setting{{replicasSetting, "3", "3"}, {isolationSetting, "", ""}, {"short", "1", "1"}, {"long", "2", "2"}}}
	for word := range strings.FieldsSeq(words) {
		name, value, _ := strings.Cut(word, "=")
		if i := slices.IndexFunc(s.Dynamic, func(s Setting) bool { return s.Name == name }); i >= 0 {
			s.Dynamic[i].Value = value
		} else if name == "raft-log" {
			s.Fixed.RaftLog = value
		} else {
			s.Dynamic = append(s.Dynamic, Setting{Name: name, Value: value})
		}
	}
	return s
}

func TestSettingsAreAppliedOrReported(t *testing.T) {
	for _, c := range []struct{ saved, own, zones, set, says string }{
		{"", "long=9", "abc", "", "[]"},
		{"long=9", "long=9", "abc", "", "[]"},
		{"long=9", "long=8", "abc", "", "its own value, 8"},
		{"short=5 long=9", "", "abc", "long=9 short=5", "short=5 applied"},
		{"short=5", "", "abc", "", "must be below long"},
		{"long=99", "", "abc", "", "miructl config set long 99"},
		{"wal.sync=interval", "", "abc", "", "[]"},
		{"novel=1", "", "abc", "", "no such setting"},
		{"placement.replicas=1", "", "abc", "", "never lowers"},
		{"placement.replicas=5", "", "abcd", "", "4 stores for 5 replicas"},
		{"placement.replicas=5", "placement.isolation=zone", "aabcd", "", "4 values of the label zone"},
		{"placement.replicas=5 placement.isolation=zone", "", "aabbc", "placement.replicas=5", "3 values of the label zone for 5"},
		{"placement.isolation=zone", "", "abc", "placement.isolation=zone", "zone applied"},
		{"raft-log=disk", "raft-log=memory", "abc", "", "--raft-log=disk skipped the cluster has memory"},
	} {
		var set []string
		to := SettingsTarget{Settings: settingsWith(c.own), Set: func(_ context.Context, name, value string) error {
			if name == "short" && !slices.Contains(set, "long=9") {
				return status.Error(codes.InvalidArgument, "short must be below long")
			}
			set = append(set, name+"="+value)
			return nil
		}}
		to.Risky = func(_, value string) bool { return value == "99" }
		for _, zone := range c.zones {
			to.Stores = append(to.Stores, &pdpb.StoreStatus{
				Store: &metapb.Store{State: metapb.StoreState_STORE_STATE_UP, Labels: map[string]string{"zone": string(zone)}},
			})
		}
		said := fmt.Sprint(settingsWith(c.saved).Restore(t.Context(), to))
		if strings.Join(set, " ") != c.set || !strings.Contains(said, c.says) {
			t.Errorf("%q into %q: set %q and said %s; want %q and %q", c.saved, c.own, set, said, c.set, c.says)
		}
	}
}

func TestInJSONASkippedChangeIsNotApplied(t *testing.T) {
	got, err := Change{What: "settings", Outcome: Skipped}.MarshalJSON()
	if want := `{"what":"settings","outcome":"not applied","skipped":true}`; string(got) != want {
		t.Errorf("got %s (%v), want %s", got, err, want)
	}
}

func TestABackupHasTheDurabilityOnlyAmongTheFixedSettings(t *testing.T) {
	config := &pdpb.GetConfigResponse{Settings: []*pdpb.Setting{
		{Name: "long", Value: "9", DefaultValue: "2"},
		{Name: "raft.log", Value: "disk", DefaultValue: "memory"},
		{Name: "wal.sync", Value: "interval", DefaultValue: "always"},
	}}
	durability := &metapb.Durability{RaftLog: metapb.RaftLog_RAFT_LOG_DISK, WalSync: metapb.WalSync_WAL_SYNC_INTERVAL}
	got := SettingsOf(config, &pdpb.ClusterStatusResponse{Settings: &pdpb.ClusterSettings{Durability: durability}})
	if !slices.Equal(got.Dynamic, []Setting{{"long", "9", "2"}}) || got.Fixed.RaftLog != "disk" || got.Fixed.WALSync != "interval" {
		t.Errorf("got %+v", got)
	}
}
