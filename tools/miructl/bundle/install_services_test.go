package bundle_test

import (
	"context"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

func TestAnInstallationFailsUntilItsServicesStayUp(t *testing.T) {
	b := bundleOf(newCluster(t, threeHosts, bundle.Options{Backup: s3Backup("wrong")}), "10.0.0.1")
	m := newMachine(t, "10.0.0.1")
	m.crashing = "miruvor-backup"
	for range 2 {
		_, err := m.install(b)
		expectError(t, err, "miruvor-backup does not stay up. Its log ends with:\n    access denied")
	}
	m.crashing = ""
	if done := must(m.install(b)); !slices.Equal(done.Started, []string{"miruvor-backup"}) {
		t.Errorf("the last run did %+v", done)
	}
}

func TestTheDropInOfAFormerJoinIsRemoved(t *testing.T) {
	const dropIn = "/run/systemd/system/miruvor-pd.service.d/join.conf"
	m := newMachine(t, "10.0.0.1")
	m.put(dropIn, "of another cluster")
	must(m.install(bundleOf(newCluster(t, threeHosts, bundle.Options{}), "10.0.0.1")))
	if contents(m.Root)[dropIn] != "" {
		t.Error("the drop-in has survived")
	}
}

func TestARoundOfARotationWaitsForTheEmbeddedEtcd(t *testing.T) {
	dir := newCluster(t, threeHosts, bundle.Options{})
	m := installed(t, dir, "10.0.0.1")
	former := must(authority.Dir(dir).Signer())
	m.Probe = func(context.Context, string) (bundle.Handshake, error) {
		return bundle.Handshake{Authorities: [][]byte{former.RawSubject}}, nil
	}
	must(dir.RotateCA(""))
	_, err := m.install(bundleOf(dir, "10.0.0.1"))
	expectError(t, err, "has not loaded /etc/miruvor/certs/ca.pem at 10.0.0.1:7512")
}

func TestARetiredMachineDoesNotReturnWithItsData(t *testing.T) {
	dir := newCluster(t, threeHosts+" 10.0.0.4", bundle.Options{})
	m, old := installed(t, dir, "10.0.0.1"), bundleOf(dir, "10.0.0.1")
	m.put("/var/lib/miruvor/kvnode/db/CURRENT", "data")
	depart(dir, bundle.Retire, "10.0.0.1")
	last := bundleOf(dir, "10.0.0.1")
	installed(t, dir, "10.0.0.2").expectRefusal(t, last, "retires 10.0.0.1")
	if must(m.install(last)); len(m.running) > 0 || last.AdminPassword+last.Node.Key != "" {
		t.Errorf("%v still run, or the bundle has a secret", m.running)
	}
	m.expectRefusal(t, old, "outdated")

	_, err := dir.Add([]string{"10.0.0.1"})
	expectError(t, err, "first repeat miructl cluster retire-machine 10.0.0.1")
	must(dir.FinishDeparture(bundle.Departure{Kind: bundle.Retire, Host: "10.0.0.1"}))
	must(dir.Add([]string{"10.0.0.1"}))
	m.expectRefusal(t, bundleOf(dir, "10.0.0.1"), "data of a retired machine")
}
