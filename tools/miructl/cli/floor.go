package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miructl/admin"
)

// requirementOf says how old a cluster may be for a command. One that changes something needs the floor, unless it is named here.
func requirementOf(cmd *cobra.Command) admin.Requirement {
	path := shortPath(cmd)
	switch path {
	case "auth export", "cluster check", "cluster verify":
		// These only read, but an older release would leave out a part of the answer.
		return admin.NeedsRelease
	case "config set":
		// An upgrade uses level.raise-after.
		return admin.NeedsRelease
	case "cluster level raise", "cluster forget-router", "store remove", "pd remove":
		// These raise the level, or remove what blocks the raise.
		return admin.NeedsNothing
	case "store before-stop", "store ok-to-stop", "cluster report":
		// The package replaces miructl while the older processes still run.
		return admin.NeedsNothing
	case "pd recover", "pd replace", "cluster accept-drivers":
		// These repair placement drivers that may be unable to give a status.
		return admin.NeedsNothing
	}
	switch {
	case strings.HasPrefix(path, "kv "), path == "client kill":
		return admin.NeedsRouters
	case onlyReads(cmd):
		return admin.NeedsNothing
	}
	return admin.NeedsFloor
}
