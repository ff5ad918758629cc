package job

import (
	"slices"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/tools/miructl/backup"
)

const notOneMoment = "the backup is not of one moment, and may hold a part of a transaction"

// lacksOf returns all ways in which a single backup is less than a whole copy of one moment, except those that its
// options have asked for.
func lacksOf(attached backup.Attachments) []backup.Lack {
	lacks := attached.Lacks()
	if attached.Cut() == nil {
		lacks = append(lacks, backup.Lack{Text: notOneMoment, Keys: true})
	}
	return lacks
}

// noteLacks reports the lacks of the backup that concern this restore.
func (r *Restore) noteLacks() {
	if r.source.point == nil {
		for _, lack := range lacksOf(r.attached) {
			if (lack.Keys && !r.NoKeys) || (!lack.Keys && !r.Scope.partial()) {
				r.Shortfalls.Addf("%s", lack.Text)
			}
		}
	}
	if r.NoKeys {
		return
	}
	if _, onlyStrings := r.attached[backup.StringsAttachment]; onlyStrings && !r.Options.StringsOnly {
		r.Shortfalls.Addf("the backup was made with --strings-only, and lacks the collections")
	}
	saved, _ := r.savedNamespaces() // planNamespaces has handled this error.
	for _, n := range saved {
		selected := !r.Scope.partial() || r.Scope.Namespace == n.Name
		if selected && !n.Removing && !access.Evicts(n.Quota) && slices.Contains(r.source.excluded, n.Name) {
			r.Shortfalls.Addf("the backup leaves out the keys of namespace %s, which is no cache", n.Name)
		}
	}
}
