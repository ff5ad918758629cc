package etcd

import (
	"sync"

	"go.etcd.io/etcd/api/v3/version"
)

// heldVersion is the etcd that the previous release embeds. It includes the patch number, because a leader logs a
// warning every few seconds about a member whose version is higher than its own.
const heldVersion = "3.6.18"

// holdVersion makes the members of this process announce [heldVersion], so that the previous release can still open
// their directories and join them (L11).
//
// etcd's leader raises the cluster version to the lowest version that the members announce, and the storage version
// follows. An older etcd refuses both, so the upgrade of the last driver would end the chance to roll back. etcd has
// no option against that, and its downgrade starts only from the raised version, so a crash could come first.
//
// The hold keeps etcd in the state of an unfinished rolling upgrade, in which it writes and sends only what the
// previous minor version reads. etcd promises that for one minor version only. A held member also refuses a higher
// cluster version, so a release that ends the hold must do that after it has raised a feature level.
var holdVersion = sync.OnceFunc(func() {
	version.Version = heldVersion + "+" + version.Version // Comparisons ignore the part after the plus sign.
})
