package pairs

import "slices"

// expectations lists the pairs of faults after which the cluster may need an administrator or lose data. After any
// other pair, the cluster must recover by itself. Each entry must be a limit of the design, never a known bug.
// docs/internals/pairs.md repeats the list for users.
func expectations() []expectation {
	var (
		// These faults destroy a store's data for good.
		destroys = []string{"lost-disk", "lost-machine", "unusable-directory", "replacement"}
		// These faults leave a store's data intact, but on a volume that is no longer mounted.
		unmounts  = []string{"old-copy", "empty-volume", "remount"}
		replaces  = []string{"unusable-directory", "replacement", "old-copy", "remount"}
		oneDriver = []string{"lost-driver", "old-driver"}
	)
	return []expectation{
		{
			one: []string{"lost-machine"}, remedies: []string{newStore, removeStore},
			why: "Each replica needs a store.",
		},
		{
			one: []string{"lost-drivers", "old-drivers"}, remedies: []string{recoverDriver},
			why: "Most placement drivers lack the current records.",
		},
		{
			one: []string{"lost-drivers"}, other: []string{"old-driver"}, remedies: []string{replaceDriver},
			why: "The old records can regain a majority after an empty driver has joined a new cluster.",
		},
		{
			one: oneDriver, other: oneDriver, remedies: []string{recoverDriver},
			why: "Two of three placement drivers are a majority.",
		},
		{
			one: []string{"lost-drivers", "old-drivers"}, other: slices.Concat(destroys, unmounts), remedies: []string{mountVolume, newStore, discardCopy},
			why: "`pd recover` needs every store, or bans it. Old records may not prove that a copy is covered.",
		},
		{
			one: []string{"spread"}, remedies: []string{spreadAgain},
			why: "The command may end early, and then leaves a second copy of the keys.",
		},
		{
			one: []string{"clocks-ahead"}, remedies: []string{resetTime},
			why: "The shards' time has followed the clocks, and never goes back by itself. **TTLs end early.**",
		},
		{
			one: []string{"standby-clocks"}, remedies: []string{resetTime},
			why: "The standby's time has followed its clocks. It reloads after the reset.",
		},
		{
			one: []string{"standby-clocks"}, other: []string{"restore-all"}, remedies: []string{reloadStandby, checkWrites}, loss: reportedLoss,
			why: "The backup and the standby have writes that the primary has lost.",
		},
		{
			one: []string{"clock-ahead"}, other: []string{"clock-ahead"}, remedies: []string{resetTime},
			why: "Two of three clocks are a majority. **TTLs end early.**",
		},
		{
			one: replaces, other: replaces, remedies: []string{approveReplace},
			why: "A second replacement suggests a common cause.",
		},
		{
			one: unmounts, other: slices.Concat(unmounts, destroys), remedies: []string{mountVolume},
			why: "A majority of the volumes is missing, and may have the newest writes.",
		},
		{
			one: destroys, other: slices.Concat(destroys, unmounts), remedies: []string{forceRecovery, checkWrites, newStore, discardCopy}, loss: reportedLoss,
			why: "A majority of the disks is missing, and the third may lack the last writes.",
		},
		{
			one: []string{"durability"}, other: []string{"power-loss-all", "recovery"}, remedies: []string{checkWrites}, loss: reportedLoss,
			why: "`wal.sync=interval` loses the writes since the last sync.",
		},
		{
			one: []string{"restore-all"}, loss: silentLoss,
			why: "Only a continuous backup knows of the writes after the snapshots, and then health reports them. They remain on the original volumes.",
		},
		{
			one: []string{"restore-all"}, other: slices.Concat(unmounts, destroys), loss: reportedLoss,
			remedies: []string{mountVolume, approveReplace, recoverDriver, forceRecovery, checkWrites, newStore, discardCopy},
			why:      "Once an original volume returns, the cluster has two histories, and serves one. The other stays on the disks.",
		},
	}
}
