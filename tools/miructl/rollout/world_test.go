package rollout_test

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
	"github.com/miruvor/miruvor/tools/miructl/rollout"
	"github.com/miruvor/miruvor/tools/miructl/yamledit"
)

const (
	configFile = "/etc/miruvor/miruvor.yaml"
	caFile     = "/etc/miruvor/certs/ca.pem"
	backupEnv  = "/etc/miruvor/backup.env"
	certFile   = "/etc/miruvor/certs/node.pem"
)

var errInterrupted = errors.New("interrupted")

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// world has machines that install real bundles in directories, and a cluster that follows their
// files and services. After each installation it checks that all peers accept each other.
type world struct {
	t        *testing.T
	dir      bundle.Dir
	machines map[string]*machine
	stores   []*pdpb.StoreStatus
	// clientCA is what the applications trust.
	clientCA string
	// grants is the number of stops that the cluster will allow.
	grants int
	// interruptions makes each new bundle interrupt the command, just after its installation.
	interruptions map[string]bool
}

type machine struct {
	bundle.Target
	running map[string]bool
	store   *pdpb.StoreStatus
	// settings is what the daemons report, by their kind.
	settings map[string]map[string]string
}

// inWorld runs a test on a cluster with a backup, in simulated time.
func inWorld(t *testing.T, hosts string, test func(*world)) {
	t.Parallel()
	waittest.InVirtualTime(t, func(t *testing.T) {
		w := &world{t: t, dir: bundle.Dir(t.TempDir()), machines: map[string]*machine{}}
		for host := range strings.FieldsSeq(hosts) {
			w.boot(host)
		}
		must(w.overSSH().Change(t.Context(), func() (bundle.Result, error) {
			return w.dir.Init(strings.Fields(hosts), bundle.Options{Backup: &bundle.Backup{Location: "/mnt/backup"}, CertHosts: []string{"lb.test"}})
		}))
		w.updateClients()
		test(w)
	})
}

func (w *world) boot(host string) {
	m := &machine{running: map[string]bool{}}
	m.Target = bundle.Target{
		Root: w.t.TempDir(), UID: os.Getuid(), GID: os.Getgid(), Memory: 4 << 30,
		Systemctl: m.systemctl, Pause: time.Sleep, Probe: m.probe,
		Has: func(_ context.Context, host string) error {
			if w.machines[host] != m {
				return errors.New("that is another machine")
			}
			return nil
		},
	}
	check(os.MkdirAll(m.Root+"/etc/miruvor", 0o755))
	m.mountBackup()
	w.machines[host] = m
}

func (w *world) byHand() *rollout.Rollout {
	return &rollout.Rollout{
		Dir: w.dir, Progress: io.Discard, Connect: func(bundle.Access) rollout.Cluster { return w },
		Probe: func(ctx context.Context, addr string) (bundle.Handshake, error) {
			return w.machines[strings.TrimSuffix(addr, ":7400")].probe(ctx, addr)
		},
	}
}

func (w *world) overSSH() *rollout.Rollout {
	r := w.byHand()
	r.Machines = w
	return r
}

func (w *world) updateClients() { w.clientCA = string(must(os.ReadFile(w.dir.CA()))) }

func (w *world) Describe(ctx context.Context, host string, q bundle.Query) (bundle.Description, error) {
	if w.machines[host] == nil {
		return bundle.Description{}, fmt.Errorf("no route to %s", host)
	}
	return w.machines[host].Describe(ctx, q)
}

func (w *world) Install(ctx context.Context, written bundle.Written) error {
	m, file := w.machines[written.Host], must(os.ReadFile(written.File))
	m.Now = time.Now()
	if _, err := m.Install(ctx, must(bundle.Read(bytes.NewReader(file))), bundle.InstallOptions{}); err != nil {
		return err
	}
	if m.store == nil {
		id := uint64(len(w.stores) + 1)
		m.store = &pdpb.StoreStatus{Replicas: 3, Store: &metapb.Store{Id: id, Labels: map[string]string{"zone": written.Zone}}}
		w.stores = append(w.stores, m.store)
	}
	m.store.Store.Addr = m.setting("kvnode", "advertise-addr")
	w.checkPeers()
	if w.interruptions != nil && !w.interruptions[string(file)] {
		w.interruptions[string(file)] = true
		return errInterrupted
	}
	return nil
}

func (w *world) checkPeers() {
	seats := map[string]bool{}
	for host, m := range w.machines {
		if !m.running["miruvor-kvnode"] {
			if m.store.GetReplicas() > 0 {
				w.t.Errorf("the store of %s was stopped with its replicas", host)
			}
			continue
		}
		if m.isCombined() == m.running["miruvor-router"] {
			w.t.Errorf("%s runs two routers, or none", host)
		}
		name := m.setting("pd", "name")
		if name != "" && seats[name] {
			w.t.Errorf("%s runs twice", name)
		}
		seats[name] = true
		for peer, other := range w.machines {
			if other.running["miruvor-kvnode"] && !m.isTrustedBy(other.text(caFile)) {
				w.t.Errorf("%s refuses %s", peer, host)
			}
		}
		if w.clientCA != "" && !m.isTrustedBy(w.clientCA) {
			w.t.Errorf("the clients refuse %s", host)
		}
	}
}

// Look also moves one replica off each draining store.
func (w *world) Look(context.Context) (rollout.View, error) {
	v := rollout.View{Status: &pdpb.ClusterStatusResponse{}}
	for host, m := range w.machines {
		if addr := host + ":7510"; m.running["miruvor-pd"] && m.setting("pd", "advertise-addr") == addr {
			v.Status.Pds = append(v.Status.Pds, addr)
		}
		for kind, name := range map[string]string{"pd": "placement driver at %s:7510", "kvnode": "store at %s:7610", "router": "router at %s:7400"} {
			report := &pdpb.ProcessReport{Name: fmt.Sprintf(name, host), Settings: &pdpb.DaemonSettings{Values: m.settings[kind]}}
			if m.running["miruvor-kvnode"] {
				v.Status.Processes = append(v.Status.Processes, &pdpb.ProcessStatus{Report: report})
			}
		}
	}
	for _, s := range w.stores {
		switch m := w.machines[strings.TrimSuffix(s.Store.Addr, ":7610")]; {
		case s.Store.State == metapb.StoreState_STORE_STATE_REMOVED:
			continue
		case m == nil || m.store != s || !m.running["miruvor-kvnode"]:
			s.Store.State = metapb.StoreState_STORE_STATE_DISCONNECTED
		case s.Store.State == metapb.StoreState_STORE_STATE_DRAINING:
			s.Replicas -= min(1, s.Replicas)
		default:
			s.Store.State = metapb.StoreState_STORE_STATE_UP
		}
		v.Stores = append(v.Stores, s)
	}
	return v, nil
}

func (w *world) SteerStore(_ context.Context, r *pdpb.SteerStoreRequest) error {
	if !r.DryRun {
		w.stores[r.Store-1].Store.State = map[pdpb.StoreAction]metapb.StoreState{
			pdpb.StoreAction_STORE_ACTION_DRAIN:  metapb.StoreState_STORE_STATE_DRAINING,
			pdpb.StoreAction_STORE_ACTION_REMOVE: metapb.StoreState_STORE_STATE_REMOVED,
		}[r.Action]
	}
	return nil
}

func (w *world) GrantStop(context.Context, uint64) error {
	if w.grants == 0 {
		return errors.New("a shard needs the store")
	}
	w.grants--
	return nil
}

func (w *world) ForgetRouter(context.Context, string) error { return nil }

func (m *machine) systemctl(_ context.Context, args ...string) (string, error) {
	if args[0] == "enable" || args[0] == "disable" {
		for _, unit := range args[2:] {
			m.running[unit] = args[0] == "enable"
		}
	}
	if m.running[args[len(args)-1]] {
		return "active", nil
	}
	return "inactive", nil
}

func (m *machine) probe(context.Context, string) (bundle.Handshake, error) {
	h := bundle.Handshake{Cert: m.certificate()}
	for _, ca := range tlsconfig.Certificates([]byte(m.text(caFile))) {
		h.Authorities = append(h.Authorities, ca.RawSubject)
	}
	return h, nil
}

func (m *machine) mountBackup() { check(os.MkdirAll(m.Root+"/mnt/backup/chain", 0o700)) }

func (m *machine) unmountBackup() { check(os.RemoveAll(m.Root + "/mnt/backup/chain")) }

func (m *machine) text(path string) string { return string(must(os.ReadFile(m.Root + path))) }

func (m *machine) edit(path, from, to string) {
	check(os.WriteFile(m.Root+path, []byte(strings.Replace(m.text(path), from, to, 1)), 0o600))
}

func (m *machine) setting(section, key string) string {
	return must(yamledit.Parse(m.text(configFile))).Section(section).Text(key)
}

func (m *machine) isCombined() bool { return m.setting("kvnode", "router-config") != "" }

func (m *machine) certificate() *x509.Certificate {
	return tlsconfig.Certificates([]byte(m.text(certFile)))[0]
}

func (m *machine) isTrustedBy(authorities string) bool {
	return slices.ContainsFunc(tlsconfig.Certificates([]byte(authorities)), func(ca *x509.Certificate) bool {
		return bytes.Equal(m.certificate().AuthorityKeyId, ca.SubjectKeyId)
	})
}
