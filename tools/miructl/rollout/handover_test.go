package rollout_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

func (w *world) expectSettings(host, section string, want map[string]string) {
	w.t.Helper()
	for key, value := range want {
		if got := w.machines[host].setting(section, key); got != value {
			w.t.Errorf("%s.%s is %q on %s, want %q", section, key, got, host, value)
		}
	}
}

func TestNewDaemonsGetTheSettingsOfMostPeers(t *testing.T) {
	eitherWay(t, "a b c", func(w *world, run func(command)) {
		for _, m := range w.machines {
			m.settings = map[string]map[string]string{
				"pd":     {"audit-log": "/log/pd"},
				"router": {"max-access-age": "1h", "http-addr": "off", "sentinel-replica-addr": ":7405", "otlp-endpoint": "(hidden 1234)"},
			}
		}
		w.machines["a"].settings["router"]["admin-actions"] = "true"
		want := map[string]string{"max-access-age": "1h", "http-addr": "off", "sentinel-replica-addr": "0.0.0.0:7405", "otlp-endpoint": "", "admin-actions": ""}

		w.boot("c")
		run(w.depart(bundle.Replace, "c"))
		w.expectSettings("c", "router", want)

		want["max-scans"] = "8"
		w.machines["a"].settings["router"]["max-scans"] = "8"
		w.machines["b"].settings["router"]["max-scans"] = "8"
		w.boot("d")
		check(w.Install(w.t.Context(), must(w.byHand().Add(w.t.Context(), []string{"d"})).Bundles[0]))
		w.expectSettings("d", "router", want)
		w.expectSettings("d", "pd", map[string]string{"audit-log": ""})

		run(w.depart(bundle.Retire, "a"))
		w.expectSettings("d", "pd", map[string]string{"audit-log": "/log/pd"})
		w.expectSettings("c", "router", map[string]string{"max-scans": ""})
	})
}

func TestASuccessorMustFindTheBackupAndGetsItsFlags(t *testing.T) {
	inWorld(t, "a b c d", func(w *world) {
		successor, retire := w.machines["d"], w.depart(bundle.Retire, "a")
		w.machines["a"].edit(backupEnv, "--users", "--users --every 2s --keep=1h")
		successor.unmountBackup()
		w.expectRefusal(retire, "d must take over the backup, but has none in /mnt/backup")

		successor.mountBackup()
		must(retire(w.overSSH()))
		must(w.overSSH().RotateBackupKey(w.t.Context(), func() error { return nil }))
		if got := successor.text(backupEnv); !strings.HasSuffix(got, " --every=2s\n") {
			w.t.Errorf("the successor has %q, want --every=2s as its last flag", got)
		}
	})
}

func TestANewBackupBeginsOnlyOnRequest(t *testing.T) {
	inWorld(t, "a b c", func(w *world) {
		w.boot("a")
		w.machines["a"].unmountBackup()
		replace := w.depart(bundle.Replace, "a")
		w.expectRefusedBundle(must(replace(w.byHand())), "a", "--new-backup")

		r := w.overSSH()
		r.NewBackup = true
		must(replace(r))
		w.expectMachines("a", "b", "c")
	})
}
