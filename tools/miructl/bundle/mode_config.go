package bundle

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/text/input"
	"github.com/miruvor/miruvor/tools/miructl/yamledit"
)

var (
	// modeOverride matches an environment variable or a flag that overrides "memory" or "router-config" in
	// miruvor.yaml. miructl edits these two settings to move the router into or out of the store's process. With an
	// override, the edit would have no effect.
	modeOverride = regexp.MustCompile(`\bMIRUVOR_(KVNODE_|ROUTER_)?MEMORY=|\bMIRUVOR_KVNODE_ROUTER_CONFIG=|--(memory|router-config)[= ]`)
	// commandLine matches the settings that give a daemon its flags.
	commandLine = regexp.MustCompile(`MIRUVOR_FLAGS=|^ExecStart=`)
	// routerVariable matches the variables that only a router reads.
	routerVariable = regexp.MustCompile(`\b(MIRUVOR_ROUTER|OTEL)_\w+=`)
	// processLimit matches the systemd settings that limit a whole process, such as MemoryMax or GOMEMLIMIT. When the
	// router moves into or out of the store's process, its settings must move to the other systemd unit too. These
	// limits are exempt, because they belong to the process.
	processLimit = regexp.MustCompile(`^(Memory|CPU|Allowed|OOM|Timeout)\w+=|^(Environment="?)?GO(MEMLIMIT|MAXPROCS|GC)=\S+$`)
)

// switchConfig edits miruvor.yaml to move the router into or out of the store's process, if necessary. It changes the
// settings "memory" and "router-config" in the section "kvnode". The section "router" need not move, because the
// router reads that section wherever it runs.
func (t *Target) switchConfig(ctx context.Context, config *yamledit.File, to Mode) error {
	store := config.Section("kvnode")
	switch file := store.Text(routerConfigKey); {
	case (file != "") == (to == Combined):
		return nil
	case file != "" && file != configFile:
		return fmt.Errorf("the store's router is configured in %s, which %s does not read: "+
			"move its settings to %s, and name that file in %s", file, routerUnit, configFile, routerConfigKey)
	}
	share, err := t.storeMemory(config, to)
	if err := cmp.Or(t.checkUnitSettings(to), err); err != nil {
		return err
	}
	routerShare := memoryOf(config, "router")
	store.Set("memory", share.String())
	// Restore the router's memory setting. If that setting is a YAML alias of the store's setting, the line above has
	// changed both.
	config.Section("router").Set("memory", routerShare)
	if to == Separate {
		store.Delete(routerConfigKey)
		return nil
	}
	store.Set(routerConfigKey, configFile)
	return t.checkStoreLimit(ctx, share.Of(t.Memory))
}

// storeMemory returns the store's new --memory. It adds the router's memory if the router moves into the store's
// process, and subtracts that memory if the router moves out.
func (t *Target) storeMemory(config *yamledit.File, to Mode) (input.Memory, error) {
	var store, router input.Memory
	err := cmp.Or(store.Set(memoryOf(config, "kvnode")), router.Set(memoryOf(config, "router")))
	if err != nil || store.Of(t.Memory) == 0 || router.Of(t.Memory) == 0 {
		return store, fmt.Errorf("a switch moves the router's memory between the processes: "+
			"in %s, give both kvnode and router a key memory, such as 2GiB or 25%%", configFile)
	}
	sign, least := memory.Size(1), memory.MinStore+memory.MinRouter
	if to == Separate {
		sign, least = -1, memory.MinStore
	}
	result := input.Memory{Size: store.Of(t.Memory) + sign*router.Of(t.Memory)}
	if result.Size < least || (to == Combined && result.Size > t.Memory) {
		return store, fmt.Errorf("the store's process would get %v, but it needs %v and the machine has %v: correct the keys memory in %s",
			result.Size, least, t.Memory, configFile)
	}
	if store.Percent > 0 && router.Percent > 0 {
		result = input.Memory{Percent: store.Percent + float64(sign)*router.Percent}
	}
	return result, nil
}

func memoryOf(config *yamledit.File, daemon string) string {
	return cmp.Or(config.Section(daemon).Text("memory"), config.Text("memory"))
}

// checkStoreLimit fails if the store's systemd unit has a memory limit that is too low for store and router together.
func (t *Target) checkStoreLimit(ctx context.Context, size memory.Size) error {
	if t.Systemctl == nil {
		return nil
	}
	for _, property := range []string{"MemoryMax", "MemoryHigh"} {
		value, err := t.Systemctl(ctx, "show", "--property="+property, "--value", storeUnit)
		if err != nil {
			return err
		}
		if limit, err := strconv.ParseInt(value, 10, 64); err == nil && memory.Size(limit) < size {
			return fmt.Errorf("%s of %s is below the %v that the store and the router need together: raise it with systemctl edit %[2]s", property, storeUnit, size)
		}
	}
	return nil
}

// A router that moves into or out of the store's process runs under a different systemd unit afterwards.
// checkUnitSettings fails if the router would lose a setting of its old unit. It does not copy the setting, because
// only the administrator knows whether it suits the other unit. The errors omit the settings' values, which may be
// secrets.
func (t *Target) checkUnitSettings(to Mode) error {
	store, storeErr := t.unitSettings("kvnode")
	router, routerErr := t.unitSettings("router")
	if err := cmp.Or(storeErr, routerErr, t.checkVariables()); err != nil {
		return err
	}
	for _, s := range slices.Concat(store, router) {
		if found := modeOverride.FindString(s.line); found != "" {
			return fmt.Errorf("%s in %s would override the switch: move it to %s", strings.TrimRight(found, "= "), s.path, configFile)
		}
	}
	former, next, daemon := router, store, "kvnode"
	if to == Separate {
		former, next, daemon = store, router, "router"
	}
	for _, s := range former {
		switch {
		case processLimit.MatchString(s.line), to == Separate && !routerVariable.MatchString(s.line):
		case commandLine.MatchString(s.line):
			return fmt.Errorf("the router would lose the flags of %s in %s: move them to %s, and remove that line", nameOf(s.line), s.path, configFile)
		case !slices.ContainsFunc(next, func(other unitSetting) bool { return other.line == s.line }):
			return fmt.Errorf("the router would lose %s of %s: copy that line to %s, or remove it", nameOf(s.line), s.path, s.pathFor(daemon))
		}
	}
	return nil
}

// unitSetting is a line that an administrator has added to the configuration of a systemd service. The line is in the
// service's environment file or in a drop-in file.
type unitSetting struct{ path, line string }

// pathFor says where an administrator should copy the setting s, so that it applies to the given daemon. A line of an
// environment file goes to the daemon's environment file. A line of a systemd drop-in goes to the daemon's drop-in of
// the same name.
func (s unitSetting) pathFor(daemon string) string {
	if filepath.Dir(s.path) == configDir {
		return envFile(daemon)
	}
	return filepath.Join(dropInDir(daemon), filepath.Base(s.path))
}

func (t *Target) unitSettings(daemon string) (all []unitSetting, err error) {
	dropIns, err := filepath.Glob(t.Root + dropInDir(daemon) + "/*.conf")
	if err != nil {
		return nil, err
	}
	for _, path := range append(dropIns, envFile(daemon)) {
		path = strings.TrimPrefix(path, t.Root)
		text, err := t.read(path)
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(strings.NewReplacer("\ufeff", "", "\\\n", " ").Replace(text)) {
			if line = strings.TrimSpace(line); strings.Contains(line, "=") && line[0] != '#' && line[0] != ';' {
				all = append(all, unitSetting{path, line})
			}
		}
	}
	return all, nil
}

func envFile(daemon string) string { return configDir + "/" + daemon + ".env" }

func dropInDir(daemon string) string { return "/etc/systemd/system/miruvor-" + daemon + ".service.d" }
