package bundle

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/tools/miructl/yamledit"
)

// updatedConfig returns the machine's own miruvor.yaml, updated with the addresses and the Mode of the plan. The file
// is parsed only if an address or the Mode has changed, or the machine is being adopted. Running daemons discover the
// placement drivers, so a new list of drivers needs no restart.
func (in *installation) updatedConfig(ctx context.Context) (string, error) {
	plan := &in.bundle.Plan
	members := each(plan.drivers(), Machine.member)
	sameDrivers := slices.Equal(in.record.Drivers, members) || in.record.Drivers == nil && len(plan.Departures) == 0
	if sameDrivers && !in.moves() && !in.adopting && !in.switches {
		return string(in.keptConfig), nil
	}
	config, err := in.readConfig()
	if err := cmp.Or(err, in.checkVariables()); err != nil {
		return "", err
	}
	if err := in.switchConfig(ctx, config, in.mode); err != nil {
		return "", err
	}
	if in.moves() {
		in.moveAddresses(config)
	}
	if in.bundle.machine().Driver != "" {
		if err := in.addDriver(config); err != nil {
			return "", err
		}
		// The setting "join" cannot be combined with "initial-cluster". It is not needed, because "initial-cluster"
		// also lets a driver without data join.
		config.Section("pd").Delete("join")
		in.updateList(config.Section("pd"), "initial-cluster", members)
	}
	for _, daemon := range []string{"kvnode", "router"} {
		in.updateList(config.Section(daemon), "pd", each(plan.drivers(), Machine.DriverAddr))
	}
	text, err := config.Encode()
	if err != nil {
		return "", fmt.Errorf("update %s: %w; write the file without anchors", configFile, err)
	}
	return strings.Replace(text, configTitle+in.record.Host+". ", configTitle+in.bundle.Host+". ", 1), nil
}

func (t *Target) readConfig() (*yamledit.File, error) {
	text, err := t.read(configFile)
	if err != nil {
		return nil, err
	}
	config, err := yamledit.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w; correct the file", configFile, err)
	}
	return config, nil
}

// moveAddresses replaces the machine's former host with its new host in the addresses of miruvor.yaml, including
// addresses that an administrator has added.
func (in *installation) moveAddresses(config *yamledit.File) {
	former := []string{in.record.Host}
	if in.options.Listen != "" {
		former = append(former, hostOf(config.Section("kvnode").Text("addr")))
	}
	for _, daemon := range []string{"pd", "kvnode", "router"} {
		section := config.Section(daemon)
		for _, key := range section.Keys() {
			host, port, err := net.SplitHostPort(section.Text(key))
			switch {
			case err != nil || !strings.HasSuffix(key, "addr") || !slices.Contains(former, host):
			case strings.Contains(key, "advertise"):
				section.Set(key, net.JoinHostPort(in.bundle.Host, port))
			default:
				section.Set(key, net.JoinHostPort(in.listenAddress(), port))
			}
		}
		if host, port, err := net.SplitHostPort(section.Text("addr")); err == nil && host != in.bundle.Host && section.Text("advertise-addr") == "" {
			section.Set("advertise-addr", net.JoinHostPort(in.bundle.Host, port))
		}
	}
}

// addDriver adds the section "pd" to the configuration if the machine takes over a placement driver. It subtracts the
// driver's memory from the store's memory, unless an administrator has edited the store's value. The store shrinks
// only at its next restart. Until then, the driver uses the memory that is reserved for the operating system.
func (in *installation) addDriver(config *yamledit.File) error {
	if pd, want := config.Section("pd"), in.bundle.machine().Driver; len(pd.Keys()) > 0 {
		if name := pd.Text("name"); name != want {
			return fmt.Errorf("%s has the placement driver %q, and the plan puts %s here: remove that driver, its section pd and its directory, "+
				"or take it into a plan with miructl cluster adopt --dir NEW", configFile, name, want)
		}
		return nil
	}
	if used, err := diskspace.HoldsFiles(in.Root + dataDir + "/pd"); used || err != nil {
		return cmp.Or(err, fmt.Errorf("the plan puts a new placement driver here, but %s/pd has the data of a former one: move it away", dataDir))
	}
	shares, err := divide(in.Memory, true)
	if err != nil {
		return err
	}
	store := config.Section("kvnode")
	fresh, err := yamledit.Parse(in.bundle.config(cmp.Or(hostOf(store.Text("addr")), "0.0.0.0"), shares, in.mode))
	if err != nil {
		return err
	}
	config.CopySection(fresh, "pd")
	if share := shares.storeProcess(in.mode); store.Text("memory") == fmt.Sprint(share+shares.Driver) {
		store.Set("memory", fmt.Sprint(share))
	}
	return nil
}

// updateList sets a list in the configuration to the planned entries, each ADDRESS or NAME=ADDRESS. An entry that an
// administrator has added stays, unless its host has left the plan or a planned entry has the same NAME.
func (in *installation) updateList(m yamledit.Mapping, key string, planned []string) {
	plan := &in.bundle.Plan
	left := append(each(plan.Departures, func(d Departure) string { return d.Host }), each(in.record.Drivers, hostOf)...)
	left = without(left, each(planned, hostOf))
	added := slices.DeleteFunc(m.List(key), func(entry string) bool {
		return slices.Contains(left, hostOf(entry)) || slices.Contains(each(planned, nameOf), nameOf(entry))
	})
	if all := union(planned, added); !sameItems(all, m.List(key)) {
		m.SetList(key, all)
	}
}

// hostOf returns the host of an entry of the form ADDRESS, NAME=ADDRESS or NAME=URL, and "" for anything else.
func hostOf(entry string) string {
	host, _, _ := net.SplitHostPort(entry[strings.LastIndexAny(entry, "=/")+1:])
	return host
}

func nameOf(entry string) string {
	name, _, _ := strings.Cut(entry, "=")
	return name
}
