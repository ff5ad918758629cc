package importer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// changesField counts the writes of clients, but not expiries. Each save resets it.
const changesField = "rdb_changes_since_last_save"

// Changed implements Source. It counts the writes to all databases since the server was connected to.
func (r *Redis) Changed(ctx context.Context) (bool, error) {
	now, err := r.readInfo(ctx)
	if err != nil {
		return false, r.explain(err)
	}
	if changed, certain := compareInfo(r.info, now); certain {
		return changed, nil
	}
	changed, err := r.hasRunWrites(ctx)
	return changed, r.explain(err)
}

// compareInfo tells from two replies of INFO whether the keys have changed in between. A save can hide that.
func compareInfo(before, now map[string]string) (changed, certain bool) {
	differs := func(fields ...string) bool {
		return slices.ContainsFunc(fields, func(field string) bool { return before[field] != now[field] })
	}
	had, _ := strconv.ParseInt(before[changesField], 10, 64)
	has, err := strconv.ParseInt(now[changesField], 10, 64)
	// A restart, an eviction and a replica's new copy change keys without a write.
	if has > had || differs("run_id", "evicted_keys", "master_link_status", "rdb_last_load_keys_loaded") {
		return true, true
	}
	return false, err == nil && now["rdb_saves"] != "" && !differs(changesField, "rdb_saves", "rdb_last_save_time", "rdb_bgsave_in_progress")
}

// hasRunWrites reports whether the server has run a command that may write. Scripts count by the commands that they call.
func (r *Redis) hasRunWrites(ctx context.Context) (bool, error) {
	now, err := r.readCalls(ctx)
	if err != nil {
		return false, err
	}
	// The INFO that has read the earlier calls is among the present ones, unless something has reset them.
	usable := len(r.calls) > 0 && now["info"] > r.calls["info"] && now["config|resetstat"] == r.calls["config|resetstat"]
	for name, calls := range r.calls {
		usable = usable && now[name] >= calls
	}
	if !usable {
		return false, errors.New("its INFO does not show whether it was written to: try again, or import an RDB file")
	}
	request := []any{"command", "info"}
	for name, calls := range now {
		if calls > r.calls[name] {
			request = append(request, name)
		}
	}
	commands, err := r.client.Do(ctx, request...).Slice()
	if err != nil {
		return false, fmt.Errorf("%w, which is needed after a save", err)
	}
	return slices.ContainsFunc(commands, func(reply any) bool {
		const flags = 2
		about := listOf(reply) // It is empty for a command that was renamed.
		return len(about) <= flags || slices.Contains(wordsOf(about[flags]), "write")
	}), nil
}

// readCalls returns how often the server has run each command, by names such as "client|pause".
func (r *Redis) readCalls(ctx context.Context) (map[string]int64, error) {
	stats, err := ParseInfo(r.client.Info(ctx, "commandstats"))
	return callsOf(stats), err
}

func callsOf(stats map[string]string) map[string]int64 {
	all := map[string]int64{}
	for field, counters := range stats {
		name, isCommand := strings.CutPrefix(strings.ToLower(field), "cmdstat_")
		var calls int64
		_, _ = fmt.Sscanf(counters, "calls=%d", &calls) // a command that the server has only rejected has none
		if isCommand && calls > 0 {
			all[name] = calls
		}
	}
	return all
}
