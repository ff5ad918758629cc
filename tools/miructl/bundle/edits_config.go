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

// newConfig returns miruvor.yaml for a machine that has none of this cluster.
func (in *installation) newConfig() (string, error) {
	shares, err := divide(in.Memory, in.bundle.machine().Driver != "", in.bundle.Plan.Etcd != "")
	if err != nil {
		return "", err
	}
	in.result.Memory = &shares
	config, err := yamledit.Parse(in.bundle.config(in.listenAddress(), shares, in.mode))
	if err != nil {
		return "", err
	}
	in.copySettings(config, "pd", "kvnode", "router")
	return config.Encode()
}

// updatedConfig returns the new text for the machine's existing miruvor.yaml. Four things can change:
//   - The machine's address.
//   - Whether the router runs in the store's process.
//   - The port for etcd's API. The router opens or closes it at its next start.
//   - The list of placement drivers. This needs no restart, because running daemons discover the drivers themselves.
//
// The file is parsed only if one of them changes, or in the first installation after `cluster adopt`.
func (in *installation) updatedConfig(ctx context.Context) (string, error) {
	plan := &in.bundle.Plan
	members := each(plan.drivers(), Machine.member)
	sameDrivers := slices.Equal(in.record.Drivers, members) || (in.record.Drivers == nil && len(plan.Departures) == 0)
	if sameDrivers && !in.moves() && !in.adopting && !in.switches && in.record.Etcd == plan.Etcd {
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
	if err := in.updateEtcd(config); err != nil {
		return "", err
	}
	if in.bundle.machine().Driver != "" {
		if err := in.addDriver(config); err != nil {
			return "", err
		}
		// Remove the setting "join", which cannot be combined with "initial-cluster". A new placement driver can join
		// the cluster with "initial-cluster" alone.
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

// moveAddresses updates miruvor.yaml after the machine has got a new host name or IP address. It also updates the
// address settings that an administrator has added.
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

// addDriver adds the section "pd" to miruvor.yaml when the machine gets a placement driver. To make room for the
// driver, it lowers the store's memory setting, unless an administrator has edited that setting. The lower value
// applies only after the store's next restart. Until then, the driver uses the memory that is reserved for the
// operating system.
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
	shares, err := divide(in.Memory, true, in.bundle.Plan.Etcd != "")
	if err != nil {
		return err
	}
	store := config.Section("kvnode")
	fresh, err := yamledit.Parse(in.bundle.config(cmp.Or(hostOf(store.Text("addr")), "0.0.0.0"), shares, in.mode))
	if err != nil {
		return err
	}
	config.CopySection(fresh, "pd")
	in.copySettings(config, "pd")
	if share := shares.storeProcess(in.mode); store.Text("memory") == fmt.Sprint(share+shares.Driver) {
		store.Set("memory", fmt.Sprint(share))
	}
	return nil
}

// updateList updates a list of addresses in a YAML file. Each entry is ADDRESS or NAME=ADDRESS. The new list has all
// entries of the argument "planned". It also keeps each entry that an administrator has added, except in two cases:
//   - The entry's machine has left the cluster or lost its placement driver.
//   - A planned entry has the same NAME.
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
