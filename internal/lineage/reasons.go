package lineage

import "strings"

// If all stores return to old copies together, no witness is left but a continuous backup (F28). A shard then refuses to
// continue it, and the backup stores the text of that refusal as the reason for a new chain. Standbys of all releases
// look for the words below in it, so they are a part of the backup format.

// SaysRolledBack reports whether the reason for a new chain is that a shard lacks writes which the backup has.
func SaysRolledBack(reason string) bool { return strings.Contains(reason, "rolled back") }

// SaysLoss also accepts the reason that a recovery may have lost such writes.
func SaysLoss(reason string) bool {
	return SaysRolledBack(reason) || strings.Contains(reason, "lost writes")
}
