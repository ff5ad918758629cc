package pairs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// The names of the repairs that an administrator may have to make. The documentation uses the same names.
const (
	mountVolume    = "mount the volume"
	recoverDriver  = "pd recover"
	replaceDriver  = "replace a driver"
	approveReplace = "store replace"
	discardLog     = "--copied-raft-log=discard"
	forceRecovery  = "shard recover"
	removeStore    = "store remove"
	newStore       = "add a store"
	discardCopy    = "kept discard"
	resetTime      = "cluster reset-time"
	reloadStandby  = "standby reload"
	spreadAgain    = "namespace spread"
	checkWrites    = "check the last writes"
)

// remedy is a repair that `miructl cluster health` may advise, and that the test can carry out. The test acts as an
// administrator who knows the machines and their volumes, but not which faults were injected.
type remedy struct {
	name string
	// "pattern" is a regular expression that recognizes when this repair is advised. Each health issue is formatted
	// as "problem => advice" and matched against it. The first capture group is passed to the function "follow",
	// which makes the repair.
	pattern string
	follow  func(t *trial, text string) error
}

// remedies lists the repairs. They are tried in this order, the harmless ones first.
func remedies() []remedy {
	return []remedy{
		{recoverDriver, "=> .*`miructl (pd recover)`", recoverRecords},
		{replaceDriver, `^placement driver (\S+) runs on the directory of another cluster => stop it`, emptyDriver},
		{mountVolume, `=> .*start stores? (` + idList + `)`, mountStores},
		{mountVolume, `^store (\d+) .*=> .*(?:is it running|its current data directory)`, mountStores},
		{resetTime, "=> .*`miructl (cluster reset-time)`", command},
		{approveReplace, "=> .*`miructl (store replace \\d+)`", command},
		{newStore, `=> .*(add a store)`, addMissingStore},
		{discardLog, `^store (\d+) .*=> .*--copied-raft-log=discard`, startWithoutLog},
		{forceRecovery, `=> .*miructl (shard recover \d+)`, commit},
		{removeStore, "=> .*`miructl (store remove \\d+)`", command},
		{discardCopy, "=> .*`miructl (kept backup .*`miructl kept discard [^`]+)`", saveAndDiscard},
		{spreadAgain, "=> .*`miructl (namespace spread \\w+)`", command},
		// This remedy is harmless, but comes last so that trials also try to recover with the wrong volume in place.
		{mountVolume, `^store (\d+) .*=> if it has a wrong or old volume`, undoRemount},
	}
}

const idList = `\d+(?:(?:, ?| and )\d+)*`

var (
	number     = regexp.MustCompile(`\d+`)
	newCluster = regexp.MustCompile(`of cluster (\w+), .* stop its stores, and start the drivers with empty directories`)
	// deadStores extracts the store IDs from advice in miructl's output, such as "declare store 3" or "--dead 3".
	deadStores = regexp.MustCompile(`(?:declare stores?|--dead) (` + idList + `)`)
)

var errMounted = errors.New("a store that the command misses has got its volume back instead")

// followHealth follows the advice of `miructl cluster health`, and reports whether it has repaired anything. It tries
// the known remedies in order, and stops after the first that works. If several issues call for the same remedy, it
// applies the remedy to all of them.
func (t *trial) followHealth() (followed bool) {
	status, err := t.status()
	if err != nil {
		// Every driver runs, so they have lost their quorum for good. Health cannot answer, and the manual applies.
		t.outcome.note(recoverDriver)
		return t.emptyDrivers() == nil
	}
	for _, r := range remedies() {
		pattern := regexp.MustCompile("(?s)" + r.pattern)
		for _, issue := range status.Details {
			match := pattern.FindStringSubmatch(issue.What + " => " + issue.Todo)
			if match == nil {
				continue
			}
			err := r.follow(t, match[1])
			t.logf("the administrator tries %q (%s): %v", r.name, match[1], err)
			if errors.Is(err, errMounted) {
				return true
			}
			followed = followed || err == nil
		}
		if followed {
			t.outcome.note(r.name)
			return true
		}
	}
	return false
}

func command(t *trial, line string) error { return t.miructl(strings.Fields(line)...) }

// recoverRecords runs `miructl pd recover`, which restores the placement driver's lost records from the stores.
//
// A driver that has lost its data starts a new cluster, which empty stores may join. If a dry run shows that a store
// has joined, recoverRecords first removes the unwanted cluster. It does so by giving the drivers and those stores
// empty volumes. It also empties the drivers if one of them is not part of the new cluster.
func recoverRecords(t *trial, line string) error {
	// Do a dry run, and ignore its error. A dry run fails if something blocks the recovery, but its output still says
	// what to do.
	preview, _ := t.miructlWith("", strings.Fields(line))
	match := newCluster.FindStringSubmatch(preview)
	if status, _ := t.status(); match == nil && len(status.GetPds()) == Drivers {
		return commit(t, line)
	}
	for _, h := range t.stores {
		if match == nil || fmt.Sprintf("%016x", ownerOf(h.dir).Cluster) != match[1] {
			continue
		}
		if err := t.mount(h, ""); err != nil {
			return err
		}
		// Forget the volume that was just unmounted, so that no later repair mounts it again. It has no data of the
		// original cluster. It belongs to an unwanted new cluster, which the placement driver started after losing
		// its data.
		h.unmounted = h.unmounted[:len(h.unmounted)-1]
		h.parked = true
		defer func() { h.parked = false }()
	}
	if err := t.emptyDrivers(); err != nil {
		return err
	}
	for {
		t.pass(remedyTakes)
		if err := commit(t, line); !errors.Is(err, errMounted) {
			return err
		}
	}
}

// commit runs one of miructl's recovery commands. It first does a dry run, whose output may ask for more flags. It
// then runs the command for real, with those flags and --commit.
func commit(t *trial, line string) error {
	// Do a dry run, and ignore its error. A dry run fails if something blocks the recovery, but its output still says
	// what to do.
	preview, _ := t.miructlWith("", strings.Fields(line))
	var dead []string
	for _, match := range deadStores.FindAllStringSubmatch(preview, -1) {
		dead = append(dead, number.FindAllString(match[1], -1)...)
	}
	if ids := strings.Join(dead, ","); ids != "" {
		if mountStores(t, ids) == nil {
			t.outcome.note(mountVolume)
			return errMounted
		}
		line += " --dead " + ids
	}
	return command(t, line+" --commit")
}

// mountStores repairs stores whose data volume a fault has replaced, by mounting the original volume again. "ids" is
// a text that contains the IDs of the stores to repair. A machine gets its original volume back at most once.
func mountStores(t *trial, ids string) error {
	err := errors.New("no such volume is unmounted")
	for _, h := range t.stores {
		if h.gone || h.remounted || len(h.unmounted) == 0 || !slices.Contains(number.FindAllString(ids, -1), fmt.Sprint(storeOn(h.unmounted[0]))) {
			continue
		}
		h.remounted, h.parked = true, false
		if err = t.mount(h, h.unmounted[0]); err != nil {
			break
		}
	}
	return err
}

// undoRemount applies to a store that got its original volume back and cannot start on it. It mounts the volume that
// the store ran on in the meantime.
func undoRemount(t *trial, id string) error {
	for _, h := range t.stores {
		if h.gone || !h.remounted || len(h.unmounted) == 0 {
			continue
		}
		if previous := h.unmounted[len(h.unmounted)-1]; fmt.Sprint(storeOn(previous)) == id {
			err := t.mount(h, previous)
			h.unmounted = nil // the administrator has now tried both volumes
			return err
		}
	}
	return errors.New("the store has run on no other volume")
}

// addMissingStore adds a machine, but only to replace a machine that is lost or whose store is banned.
func addMissingStore(t *trial, _ string) error {
	ctx, cancel := context.WithTimeout(t.ctx, callTimeout)
	defer cancel()
	list, err := t.load.pd.ListStores(ctx)
	if err != nil {
		return err
	}
	lost := func(h *host) bool {
		return h.gone || slices.ContainsFunc(list.Stores, func(s *pdpb.StoreStatus) bool {
			return s.Store.Id == storeOn(h.dir) && s.Store.State == metapb.StoreState_STORE_STATE_REMOVED && !s.Store.Replaced
		})
	}
	if left := slices.DeleteFunc(slices.Clone(t.stores), lost); len(left) >= t.size {
		return errors.New("no machine is missing")
	}
	return t.addStore()
}

func startWithoutLog(t *trial, id string) error {
	for _, h := range t.stores {
		if fmt.Sprint(storeOn(h.dir)) == id && !h.discardLog {
			h.discardLog = true
			return t.kill(h)
		}
	}
	return errors.New("no such store lacks the flag")
}

// A store may keep a replaced replica's data, which could hold the last copy of some writes. saveAndDiscard backs
// that data up and then discards it. It takes both commands from "text", the advice of `miructl cluster health`.
//
// It also notes which acknowledged keys the cluster no longer serves. The test allows those keys to vanish from all
// disks.
func saveAndDiscard(t *trial, text string) (err error) {
	quoted := strings.Split(text, "`")
	save, line := strings.Fields(quoted[0]), strings.TrimPrefix(quoted[len(quoted)-1], "miructl ")
	if t.ledger.discarded, err = t.load.unserved(); err != nil {
		return err
	}
	if save[len(save)-1], err = os.MkdirTemp(t.dir, "backup-"); err != nil {
		return err
	}
	// Back up the data before discarding it. If the backup fails because the data is corrupt, go on anyway.
	if err := t.miructl(save...); err != nil && !strings.Contains(err.Error(), "damaged") {
		return err
	}
	return command(t, line)
}
