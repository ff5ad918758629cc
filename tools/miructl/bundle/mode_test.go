package bundle_test

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/tools/miructl/bundle"
	"github.com/miruvor/miruvor/tools/miructl/yamledit"
)

func switched(dir bundle.Dir, mode bundle.Mode) *bundle.Bundle {
	must(dir.Switch(mode, "10.0.0.1"))
	return bundleOf(dir, "10.0.0.1")
}

func (m *machine) setting(section, key string) string {
	return must(yamledit.Parse(m.text(config))).Section(section).Text(key)
}

func (m *machine) isCombined() bool { return m.setting("kvnode", "router-config") == config }

// expectMode takes the memory of the store and of the router, with a space between them.
func (m *machine) expectMode(t *testing.T, mode bundle.Mode, memory string) {
	t.Helper()
	combined := mode == bundle.Combined
	if m.isCombined() != combined || m.running["miruvor-router"] == combined || m.setting("kvnode", "memory")+" "+m.setting("router", "memory") != memory {
		t.Errorf("want %s with %s, but %v run with\n%s", mode, memory, m.running, m.text(config))
	}
}

func TestACombinedMachineStaysSoThroughANewDriverAndAPurge(t *testing.T) {
	dir := newCluster(t, threeHosts+" 10.0.0.4", bundle.Options{Combined: true})
	m := installed(t, dir, "10.0.0.4")
	m.expectMode(t, bundle.Combined, "3276MiB 819MiB")
	depart(dir, bundle.Retire, "10.0.0.1")
	must(m.install(bundleOf(dir, "10.0.0.4")))
	m.expectMode(t, bundle.Combined, "2867MiB 819MiB")

	clear(m.running)
	m.installPackage()
	must(m.install(bundleOf(dir, "10.0.0.4")))
	m.expectMode(t, bundle.Combined, "2867MiB 819MiB")
}

func TestASwitchMovesTheMemoryAndKeepsTheEdits(t *testing.T) {
	for _, c := range []struct{ store, router, combined, separate string }{
		{"50%", "12.5%", "62.5% 12.5%", "50% 12.5%"},
		{"1GiB", "25%", "2048MiB 25%", "1024MiB 25%"},
		{"&both 1GiB", "*both", "2048MiB 1GiB", "1024MiB 1GiB"},
	} {
		dir := newCluster(t, threeHosts, bundle.Options{})
		m := installed(t, dir, "10.0.0.1")
		m.edit(config, "2048MiB", c.store, "819MiB", c.router+"\n  max-scans: 7 # mine")
		for range 2 {
			must(m.install(switched(dir, bundle.Combined)))
			m.expectMode(t, bundle.Combined, c.combined)
		}
		must(m.install(switched(dir, bundle.Separate)))
		m.expectMode(t, bundle.Separate, c.separate)
		m.expect(t, config, "max-scans: 7 # mine", "7406\"\n  label: {zone: \"z1\"}")
		if !slices.Equal(m.restarted, []string{"miruvor-kvnode", "miruvor-kvnode"}) {
			t.Errorf("two switches restarted %v", m.restarted)
		}
	}
}

func TestAnInterruptedSwitchCanBeFinishedOrUndone(t *testing.T) {
	const c, s = bundle.Combined, bundle.Separate
	for _, modes := range [][3]bundle.Mode{{s, c, c}, {s, c, s}, {c, s, s}, {c, s, c}} {
		for step := 1; step <= 4; step++ {
			dir := newCluster(t, threeHosts, bundle.Options{Combined: modes[0] == c})
			m := installed(t, dir, "10.0.0.1")
			left, storeRoutes, enabled := step, m.isCombined(), !m.isCombined()
			m.Systemctl = func(ctx context.Context, args ...string) (string, error) {
				if (storeRoutes && m.running["miruvor-router"]) || (!enabled && !m.isCombined()) {
					t.Fatalf("%v, step %d: before %v, two routers run, or a reboot would start none", modes, step, args)
				}
				if args[0] == "show" {
					return m.systemctl(ctx, args...)
				}
				switch left--; {
				case left == 0:
					return "", errors.New("interrupted")
				case args[0] == "try-restart":
					storeRoutes = m.isCombined()
				case slices.Contains(args, "miruvor-router"):
					enabled = args[0] == "enable"
				}
				return m.systemctl(ctx, args...)
			}
			_, err := m.install(switched(dir, modes[1]))
			expectError(t, err, "interrupted")
			must(m.install(switched(dir, modes[2])))
			m.expectMode(t, modes[2], map[bundle.Mode]string{c: "2867MiB 819MiB", s: "2048MiB 819MiB"}[modes[2]])
			if storeRoutes != m.isCombined() {
				t.Errorf("%v, step %d: the store was not restarted", modes, step)
			}
		}
	}
}

func TestASwitchThatWouldLoseASettingIsRefused(t *testing.T) {
	const routerEnv, storeEnv = "/etc/miruvor/router.env", "/etc/miruvor/kvnode.env"
	dir := newCluster(t, threeHosts, bundle.Options{})
	m := installed(t, dir, "10.0.0.1")
	b := switched(dir, bundle.Combined)
	for _, c := range []struct{ path, text, want string }{
		{routerEnv, "OTEL_SERVICE_NAME=kv", "copy that line to " + storeEnv},
		{routerEnv, "MIRUVOR_FLAGS=--config=" + config + " --max-scans=7", "lose the flags"},
		{storeEnv, "MIRUVOR_MEMORY=1GiB", "MIRUVOR_MEMORY in " + storeEnv},
		{"/etc/systemd/system/miruvor-router.service.d/a.conf", "[Service]\nMemoryMax=1G\nReadWritePaths=/audit", "lose ReadWritePaths"},
		{config, strings.Replace(m.text(config), "memory: 819MiB", "", 1), "a key memory"},
		{config, strings.Replace(m.text(config), "819MiB", "90%", 1), "the machine has 4096MiB"},
	} {
		before := contents(m.Root)[c.path]
		m.put(c.path, c.text)
		m.expectRefusal(t, b, c.want)
		m.put(c.path, before)
	}
	m.Systemctl = func(context.Context, ...string) (string, error) { return "2147483648", nil }
	m.expectRefusal(t, b, "MemoryMax of miruvor-kvnode")
	inBytes := m.text(config)
	m.put(config, regexp.MustCompile(`memory: \w+`).ReplaceAllString(inBytes, "memory: 30%"))
	m.expectRefusal(t, b, "MemoryMax of miruvor-kvnode")
	m.put(config, inBytes)
	m.Systemctl = m.systemctl

	m.put(routerEnv, "# A=b\r\nOTEL_SERVICE_NAME=kv\r\n")
	m.put(storeEnv, "STOP_WAIT=1m\nOTEL_SERVICE_NAME=kv\nMIRUVOR_ROUTER_MAX_SCANS=7\n")
	must(m.install(b))
	m.expectRefusal(t, switched(dir, bundle.Separate), "lose MIRUVOR_ROUTER_MAX_SCANS")
}

func TestBundlesKeepASwitchByHand(t *testing.T) {
	dir := newCluster(t, threeHosts, bundle.Options{Combined: true})
	m := installed(t, dir, "10.0.0.1")
	m.edit(config, "router-config", "# router-config")
	must(m.install(bundleOf(dir, "10.0.0.1")))
	must(m.install(switched(dir, bundle.Separate)))
	if m.expectMode(t, bundle.Separate, "2867MiB 819MiB"); m.restarted != nil {
		t.Errorf("restarted %v", m.restarted)
	}
}
