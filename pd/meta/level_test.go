package meta

import (
	"context"
	"errors"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAfterTheRaiseOnlyNewStoresRegister(t *testing.T) {
	term := newTerm(t, member.Client(t), "a")
	admit(t, term, request("x", 1, 10))
	if err := errors.Join(term.RaiseLevel(t.Context(), level.Newest), term.RaiseLevel(t.Context(), level.Oldest)); err != nil {
		t.Fatal(err)
	}
	req := request("x", 2, 20)
	_, err := term.Admit(t.Context(), testCluster, req)
	if refusal, _ := errors.AsType[Refusal](err); !strings.Contains(string(refusal), "x:7600 is too old") {
		t.Errorf("got %v", err)
	}
	req.NewestLevel = uint32(level.Newest)
	admit(t, term, req)
}

func TestADriverThatIsTooOldDoesNotCampaign(t *testing.T) {
	etcd := member.Client(t)
	if _, err := etcd.Put(t.Context(), formatKey, "99"); err != nil {
		t.Fatal(err)
	}
	if _, err := Campaign(t.Context(), etcd, Candidate{Name: "a"}, time.Hour); err == nil || !strings.Contains(err.Error(), "too old") {
		t.Errorf("got %v", err)
	}
}

func TestAnUpgradedDriverReplacesItsFormerCandidacy(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	etcd := member.Client(t)
	for _, newest := range []level.Level{0, level.Newest} {
		term, err := Campaign(ctx, etcd, Candidate{Name: "a", Addr: "a:7510", Newest: newest}, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(term.Resign)
	}
}

func TestSettingsUnderTheSecondKeyAreReadAndDoNotOutlastAChange(t *testing.T) {
	etcd := member.Client(t)
	term := newTerm(t, etcd, "a")
	for key, value := range map[string]string{schedulerConfigKey: `{"settings":{"placement.replicas":"5"}}`, laterSettingsKey: `{"level.raise-after":"2h"}`} {
		if _, err := etcd.Put(t.Context(), key, value); err != nil {
			t.Fatal(err)
		}
	}
	want := map[string]string{"placement.replicas": "5", "level.raise-after": "2h"}
	for _, next := range []map[string]string{{"level.raise-after": "3h"}, {}, nil} {
		read, err := term.ReadSchedulerConfig(t.Context())
		if err != nil || !maps.Equal(read.Settings, want) {
			t.Fatalf("read %v, %v; want %v", read, err, want)
		}
		if _, err := term.WriteSchedulerConfig(t.Context(), read, &pdpb.SchedulerRecord{Settings: next}); err != nil {
			t.Fatal(err)
		}
		want = next
	}
}
